// Package native runs clusters of real daemons on this machine, without emulation. It is for tests that need no kernel
// device, so volumes are NBD sockets.
//
//	go test: the test program --starts itself again in--> a cell: pid, net, mount, uts, ipc namespace
//	                                                        |  /dev /run /etc /var/lib of its own
//	                                                        |  lab: bridge, loop disks
//	                                                        +-- alpha: net, mount, uts namespace: urbd
//	                                                        +-- beta:  the same
//
// The cell is a sandbox of namespaces. However the test program ends, the cell ends with it, and so do its processes,
// network, mounts, files and loop devices. None of them has a name outside of the cell.
//
// A package of such tests needs this line, and its tests must not change what the nodes share:
//
//	func TestMain(m *testing.M) { native.Main(m) }
package native
