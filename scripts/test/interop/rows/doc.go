// Package rows reads the table of the differential harness and runs its rows.
//
// A row is a script of admin and I/O steps. It runs on a pair of kernel nodes, which
// says what is right, and on pairs with urbd; after every step the pairs are compared:
//
//	row reconnect-bitmap quick        name, tags
//	  net protocol=A                  options, before anything runs
//	  same                            both up, connected, disks declared equal
//	  A primary
//	  A write 1M 64K
//	- B disconnect                    "-": not compared after this step, which must succeed
//	? A outdate                       "?": what it says is not compared, what comes of it is
//	  A write 4M 4K
//	  B connect
//
// A step is an admin command of DRBD 8.4, or one of nodeSteps and pairSteps. "B up" is
// new, attach and connect; "A:C verify" is about A's peer C; "client C" is an option: C is meant
// to have no disk. Tags:
//
//	quick              also in make test-all
//	short              also in make test
//	kk, ku, uk, uu     only these pairs; the first of them says what is right
//	9                  also beside kernel DRBD 9, which then says what is right
//	only9              beside DRBD 9, and not beside 8.4
//	three              on nodes A, B and C, beside DRBD 9; kkk, kuk... name such clusters
//	apart              nodes that refuse each other may end as StandAlone or WFConnection
//	restless           two kernel nodes need not come to rest, see Reference
//	history, anyuuid   the UUIDs of the history, or all, are not compared
//
// What is compared: DRBD's error number of the step; then, once
// nothing is under way any more, of each node the states as in /proc/drbd, what is out
// of sync, the generation UUIDs and flags, and a checksum of the data that the row has
// touched. UUIDs are random, so they get names in order of their appearance: what is
// compared is which are equal, which one came from which by a resync (name+1), and bit 0
// (name').
package rows
