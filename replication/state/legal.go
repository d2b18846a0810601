package state

// legalConn has a row per connection state: the states it may move to.
// Mirrors what is_valid_conn_transition and the connection loop of DRBD allow.
var legalConn = [Connected + 1]uint16{
	StandAlone:     conns(Unconnected),
	Disconnecting:  conns(StandAlone),
	Unconnected:    conns(Connecting, Disconnecting, StandAlone),
	Timeout:        conns(Unconnected, Disconnecting),
	BrokenPipe:     conns(Unconnected, Disconnecting),
	NetworkFailure: conns(Unconnected, Disconnecting),
	ProtocolError:  conns(Unconnected, Disconnecting),
	TearDown:       conns(Unconnected, Disconnecting),
	Connecting:     conns(Connected, Disconnecting, Unconnected, StandAlone, NetworkFailure, ProtocolError, Timeout, BrokenPipe),
	Connected:      conns(Disconnecting, Timeout, BrokenPipe, NetworkFailure, ProtocolError, TearDown),
}

func conns(to ...Conn) (m uint16) {
	for _, t := range to {
		m |= 1 << t
	}
	return m
}

// ConnMayChange tells whether a connection may move from one state to another.
func ConnMayChange(from, to Conn) bool {
	return from <= Connected && to <= Connected && legalConn[from]&(1<<to) != 0
}

// legalDisk lists, for each disk state, the states that a local disk may move to. The only way out of Diskless is
// Attaching. An attached disk may fail or be detached in any state. Mirrors is_valid_soft_transition and
// is_valid_transition.
var legalDisk = [UpToDate + 1]uint16{
	Diskless:     disks(Attaching),
	Attaching:    disks(Diskless, Failed, Negotiating, Inconsistent, Outdated, Consistent, UpToDate),
	Detaching:    disks(Diskless, Failed),
	Failed:       disks(Diskless),
	Negotiating:  disks(Diskless, Detaching, Failed, Inconsistent, Outdated, Consistent, UpToDate),
	Inconsistent: disks(Diskless, Detaching, Failed, Outdated, Consistent, UpToDate),
	Outdated:     disks(Diskless, Detaching, Failed, Inconsistent, Consistent, UpToDate),
	Consistent:   disks(Diskless, Detaching, Failed, Inconsistent, Outdated, UpToDate),
	UpToDate:     disks(Diskless, Detaching, Failed, Inconsistent, Outdated, Consistent),
}

func disks(to ...Disk) (m uint16) {
	for _, t := range to {
		m |= 1 << t
	}
	return m
}

// DiskMayChange tells whether a local disk may move from one state to another.
func DiskMayChange(from, to Disk) bool {
	return from <= UpToDate && to <= UpToDate && legalDisk[from]&(1<<to) != 0
}

// legalRepl lists, for each replication state, the states that may follow it. Every state may also move to Off, when
// the connection is lost, and to Established, when an activity such as a resync ends.
var legalRepl = [Behind - Off + 1]uint32{
	0 /* Off */ :        repls(WFBitMapS, WFBitMapT, Ahead, Behind, StartingSyncS, StartingSyncT, SyncSource, SyncTarget),
	Established - Off:   repls(StartingSyncS, StartingSyncT, WFBitMapS, WFBitMapT, WFSyncUUID, SyncSource, VerifyS, VerifyT, Ahead, Behind),
	StartingSyncS - Off: repls(SyncSource, PausedSyncS),
	StartingSyncT - Off: repls(WFSyncUUID),
	WFBitMapS - Off:     repls(SyncSource, PausedSyncS, WFBitMapT),
	WFBitMapT - Off:     repls(WFSyncUUID, SyncTarget, PausedSyncT, WFBitMapS),
	WFSyncUUID - Off:    repls(SyncTarget, PausedSyncT),
	SyncSource - Off:    repls(PausedSyncS, Ahead, WFBitMapS, WFBitMapT),
	SyncTarget - Off:    repls(PausedSyncT, Behind, WFBitMapS, WFBitMapT),
	VerifyS - Off:       repls(StartingSyncS, StartingSyncT, WFBitMapS, WFBitMapT),
	VerifyT - Off:       repls(StartingSyncS, StartingSyncT, WFBitMapS, WFBitMapT),
	PausedSyncS - Off:   repls(SyncSource, Ahead, WFBitMapS, WFBitMapT),
	PausedSyncT - Off:   repls(SyncTarget, Behind, WFBitMapS, WFBitMapT),
	Ahead - Off:         repls(SyncSource, PausedSyncS, WFBitMapS, WFBitMapT),
	Behind - Off:        repls(SyncTarget, PausedSyncT, WFSyncUUID, WFBitMapS, WFBitMapT),
}

func repls(to ...Repl) (m uint32) {
	m = 1 | 1<<(Established-Off) // Off and Established
	for _, t := range to {
		m |= 1 << (t - Off)
	}
	return m
}

// ReplMayChange tells whether a peer device may move from one replication
// state to another.
func ReplMayChange(from, to Repl) bool {
	return from >= Off && from <= Behind && to >= Off && to <= Behind &&
		legalRepl[from-Off]&(1<<(to-Off)) != 0
}
