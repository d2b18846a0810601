// Package state holds DRBD's states and the legal moves between them.
//
// The states have the numbers of DRBD 9 (drbd.h, enum drbd_role, drbd_disk_state, drbd_conn_state, drbd_repl_state).
// A peer below protocol level 110 uses the numbers of DRBD 8.4 for disk states. Disk.To84 and DiskFrom84 convert
// between the two.
//
//	Role   of a node in a resource         Primary, Secondary
//	Disk   of a volume on a node           Diskless ... UpToDate
//	Conn   of a connection                 StandAlone ... Connected
//	Repl   of a volume over a connection   Off, Established, SyncSource ...
//
// On the wire Conn and Repl share one number space: Repl continues where Conn
// ends (Connected and Off are both 9).
//
// A Cause is our own, and not DRBD's. It says why a state has changed.
package state
