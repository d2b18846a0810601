// Package frontend makes the devices through which applications reach a volume. A device is either a ublk block device,
// /dev/ublkbN, or an NBD server on a Unix socket, RUNDIR/nbd/N.sock. N is the device's id, which is the volume's minor.
//
// Both kinds are behind one interface, Driver, which follows the commands of ublk:
//
//	OpenKernel  block devices (kernel.go). Whatever opens one is done by a helper process (helper.go).
//	NewSockets  NBD sockets (sockets.go). A holder process keeps them open between two daemons (socketholder.go).
//	Mixed       both at once (mixed.go). A configuration file says which volumes are sockets (socketrights.go).
//
// The package knows nothing of resources, roles or the journal. Package node decides when a device is made, removed or
// made read-only, and answers the few questions of the sockets through the interface Volumes.
package frontend
