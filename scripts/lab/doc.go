// Package lab builds small clusters inside a guest, or in a cell of scripts/test/native. Each node has its own network,
// host name, files and lower disks, and all are wired to one switch.
//
//	alice: net, uts, mount namespace          bob: the same
//	  /etc/urbd.conf /run /var/lib/drbd         ...
//	  eth0 10.77.0.1/24                         eth0 10.77.0.2/24
//	       |                                         |
//	  port alice ------------ bridge lab ------- port bob     root namespace
//	  [dm-flakey on] loop or brd disks          the same
//
// The nodes share the kernel, /dev, /tmp and /result. So block devices have one numbering, and the nodes use different
// minors.
//
// Everything that a lab has made is removed when its test ends, also after a failure. What cannot be removed fails the
// test. Waits poll with a timeout, and every timeout is multiplied by URBD_TIME_SCALE.
package lab
