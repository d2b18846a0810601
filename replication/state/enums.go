package state

// Role is enum drbd_role.
type Role uint8

// Roles, DRBD's numbers.
const (
	RoleUnknown Role = iota
	Primary
	Secondary
)

var roleNames = [...]string{"Unknown", "Primary", "Secondary"}

func (r Role) String() string { return name(roleNames[:], int(r)) }

// Disk is enum drbd_disk_state, with the numbers of DRBD 9. The order matters, because the code uses comparisons
// such as d < UpToDate, as DRBD does. DUnknown is used only for peers, and lies between Outdated and Consistent.
type Disk uint8

// Disk states, DRBD 9's numbers.
const (
	Diskless Disk = iota
	Attaching
	Detaching
	Failed
	Negotiating
	Inconsistent
	Outdated
	DUnknown
	Consistent
	UpToDate
)

var diskNames = [...]string{"Diskless", "Attaching", "Detaching", "Failed", "Negotiating",
	"Inconsistent", "Outdated", "DUnknown", "Consistent", "UpToDate"}

func (d Disk) String() string { return name(diskNames[:], int(d)) }

// To84 returns d in the numbers of DRBD 8.4, as peers below protocol version 110 send and expect it. 8.4 has no
// Detaching, and reads that as Failed.
func (d Disk) To84() uint8 {
	if d > Detaching {
		return uint8(d) - 1
	}
	return uint8(d)
}

// DiskFrom84 converts a disk state received from a peer below level 110.
// ok is false for a number 8.4 does not have.
func DiskFrom84(n uint8) (d Disk, ok bool) {
	ok = n <= UpToDate.To84()
	if n >= 2 {
		n++
	}
	return Disk(n), ok
}

// HasData reports whether a disk in this state holds any data, even old or incomplete data. That is true for
// D_INCONSISTENT and better states, except for DUnknown.
func (d Disk) HasData() bool { return d >= Inconsistent && d != DUnknown }

// Conn is enum drbd_conn_state: the state of a connection.
type Conn uint8

// Connection states.
const (
	StandAlone Conn = iota
	Disconnecting
	Unconnected
	Timeout
	BrokenPipe
	NetworkFailure
	ProtocolError
	TearDown
	Connecting // 8.4: WFConnection
	Connected  // 8.4: WFReportParams and everything above it
)

var connNames = [...]string{"StandAlone", "Disconnecting", "Unconnected", "Timeout", "BrokenPipe",
	"NetworkFailure", "ProtocolError", "TearDown", "Connecting", "Connected"}

func (c Conn) String() string { return name(connNames[:], int(c)) }

// Lost tells whether c is one of the states that a connection passes through
// when it broke and will be tried again.
func (c Conn) Lost() bool { return c >= Timeout && c <= TearDown }

// Repl is enum drbd_repl_state: the state of replication of one volume over
// one connection.
type Repl uint8

// Replication states.
const (
	Off           Repl = iota + 9 // 8.4: WFReportParams or not connected
	Established                   // 8.4: Connected
	StartingSyncS                 // We will be the source of a full resync, and the bits are being set.
	StartingSyncT
	WFBitMapS // We will be the source, and wait for the peer's bitmap.
	WFBitMapT
	WFSyncUUID // The target has exchanged bitmaps and waits for P_SYNC_UUID. Only levels below 110 use this state.
	SyncSource
	SyncTarget
	VerifyS
	VerifyT
	PausedSyncS
	PausedSyncT
	Ahead
	Behind
)

var replNames = [...]string{"Off", "Established", "StartingSyncS", "StartingSyncT", "WFBitMapS", "WFBitMapT",
	"WFSyncUUID", "SyncSource", "SyncTarget", "VerifyS", "VerifyT", "PausedSyncS", "PausedSyncT", "Ahead", "Behind"}

func (r Repl) String() string {
	if r < Off {
		return name(replNames[:], -1)
	}
	return name(replNames[:], int(r-Off))
}

// IsSource tells whether this side is (or is about to be) the source of a resync.
func (r Repl) IsSource() bool {
	return r == SyncSource || r == PausedSyncS || r == WFBitMapS || r == StartingSyncS
}

// IsTarget tells whether this side is (or is about to be) the target of a resync.
func (r Repl) IsTarget() bool {
	return r == SyncTarget || r == PausedSyncT || r == WFBitMapT || r == WFSyncUUID || r == StartingSyncT
}

// Syncing tells whether resync data flow or are paused: C_SYNC_SOURCE,
// C_SYNC_TARGET and their paused forms.
func (r Repl) Syncing() bool {
	return r == SyncSource || r == SyncTarget || r == PausedSyncS || r == PausedSyncT
}

// Verifying tells whether an online verify runs.
func (r Repl) Verifying() bool { return r == VerifyS || r == VerifyT }

// MaySetInSync reports whether writes carry DP_MAY_SET_IN_SYNC in this state. They do during a resync, paused or not,
// and during a verify.
func (r Repl) MaySetInSync() bool { return r >= SyncSource && r <= PausedSyncT }

func name(names []string, i int) string {
	if i < 0 || i >= len(names) {
		return "?"
	}
	return names[i]
}
