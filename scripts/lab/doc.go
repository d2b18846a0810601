// Package lab builds small clusters inside a guest, or in a cell of scripts/test/native: nodes
// with a network, a host name, files and lower disks of their own, wired to one switch.
//
//	alice: net, uts, mount namespace          bob: the same
//	  /etc/urbd.conf /run /var/lib/drbd         ...
//	  eth0 10.77.0.1/24                         eth0 10.77.0.2/24
//	       |                                         |
//	  port alice ------------ bridge lab ------- port bob     root namespace
//	  [dm-flakey on] loop or brd disks          the same
//
// /dev and the kernel are shared: block devices carry one numbering, so the nodes
// use different minors. /tmp and /result are shared too.
//
// Everything a lab made is taken down when its test ends, also when it failed, and
// what cannot be taken down fails the test. Waiting is polling with a limit; every
// limit is multiplied by URBD_TIME_SCALE.
package lab
