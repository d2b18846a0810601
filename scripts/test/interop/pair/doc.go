// Package pair runs two or three DRBD nodes in one guest, each either kernel DRBD or urbd. It gives both kinds the same
// commands, and reports their state in the same form.
//
//	          Node A                               Node B
//	kernel: drbdsetup-84, /proc/drbd     urbd: daemon in a network namespace,
//	        /dev/drbdN                         urbdsetup, /dev/ublkbN
//	          |  lower disk                          |  lower disk
//	          '------------- TCP over the lab's switch ---------'
//
// The meta data are v08 beside DRBD 8.4 and v09 beside DRBD 9, so that a disk can move between the two kinds. Commands
// and states have the names of DRBD 8.4, so a script for two kernel nodes runs on any pair.
package pair
