// Package servicelab makes whole machines of the nodes of a lab, for the tests of "urbdadm service". Each has a real
// systemd with the unit files of the tree, a journal and an ssh server, and can lose its power and boot again.
//
// In a guest the volumes are ublk devices. In a cell of scripts/test/native they are NBD sockets, and nbdfuse with a loop
// device stands in for /dev/drbdN.
//
// The machines of a lab share a kernel. So a power cut ends all processes and forgets /run, but a lower disk keeps the
// writes that were not flushed.
package servicelab
