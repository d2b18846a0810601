package wire

// StateWord is union drbd_state as P_STATE and the state change requests carry
// it. The numbers in it are those of the wire at the connection's level; see
// Disks84 and Disks9 for the one field that differs.
type StateWord uint32

// The fields of a StateWord, each with all its bits set: what a change names in
// its mask.
const (
	StateRole    StateWord = 0x3 << roleShift // 0 unknown, 1 Primary, 2 Secondary
	StatePeer    StateWord = 0x3 << peerShift
	StateConn    StateWord = 0x1f << connShift
	StateDisk    StateWord = 0xf << diskShift
	StatePDsk    StateWord = 0xf << pdskShift
	StateSusp    StateWord = 1 << 17 // I/O suspended by the user
	StateAftrISP StateWord = 1 << 18 // resync paused by a dependency
	StatePeerISP StateWord = 1 << 19 // resync paused by the peer
	StateUserISP StateWord = 1 << 20 // resync paused by the user
	StateSuspNod StateWord = 1 << 21 // suspended, no data
	StateSuspFen StateWord = 1 << 22 // suspended, fencing
	StateQuorum  StateWord = 1 << 23 // from level 110 on

	// StateCacheUnverified is urbd's own, sent only to urbd. It says that the sender's data may have lost writes with a
	// volatile cache since a Primary last wrote to them.
	StateCacheUnverified StateWord = 1 << 30

	// StateLeftBehind is urbd's own, sent only to urbd. It tells the Primary of a pair, which has no disk,
	// that its lost disk can no longer pass for equal to the sender's. Either the sender has stored a generation
	// which that disk does not have, or the sender's disk is not UpToDate, and the Primary does not rely on it.
	StateLeftBehind StateWord = 1 << 29
)

const (
	roleShift = 0
	peerShift = 2
	connShift = 4
	diskShift = 9
	pdskShift = 13
)

// Role returns the sender's role.
func (w StateWord) Role() uint8 { return uint8(w & StateRole >> roleShift) }

// Peer returns the receiver's role as the sender sees it.
func (w StateWord) Peer() uint8 { return uint8(w & StatePeer >> peerShift) }

// Conn returns the connection or, in words of DRBD 9, replication state.
func (w StateWord) Conn() uint8 { return uint8(w & StateConn >> connShift) }

// Disk returns the sender's disk state.
func (w StateWord) Disk() uint8 { return uint8(w & StateDisk >> diskShift) }

// PDsk returns the receiver's disk state as the sender sees it.
func (w StateWord) PDsk() uint8 { return uint8(w & StatePDsk >> pdskShift) }

// Has tells whether all bits of field are set; meant for the one-bit fields.
func (w StateWord) Has(field StateWord) bool { return w&field == field }

// WithRole and its like return w with one field replaced; surplus bits of the
// new value are cut off.
func (w StateWord) WithRole(v uint8) StateWord { return w.with(StateRole, roleShift, v) }

// WithPeer replaces the peer's role.
func (w StateWord) WithPeer(v uint8) StateWord { return w.with(StatePeer, peerShift, v) }

// WithConn replaces the connection state.
func (w StateWord) WithConn(v uint8) StateWord { return w.with(StateConn, connShift, v) }

// WithDisk replaces the sender's disk state.
func (w StateWord) WithDisk(v uint8) StateWord { return w.with(StateDisk, diskShift, v) }

// WithPDsk replaces the receiver's disk state.
func (w StateWord) WithPDsk(v uint8) StateWord { return w.with(StatePDsk, pdskShift, v) }

// WithFlag sets or clears the bits of field.
func (w StateWord) WithFlag(field StateWord, on bool) StateWord {
	if on {
		return w | field
	}
	return w &^ field
}

func (w StateWord) with(field StateWord, shift uint, v uint8) StateWord {
	return w&^field | StateWord(v)<<shift&field
}

// Disks9 turns the disk numbers of a P_STATE received below level 110 into those
// of DRBD 9, which has Detaching at 2. Mask and value of state change requests
// are never converted.
func (w StateWord) Disks9() StateWord {
	return w.WithDisk(Disk9(w.Disk())).WithPDsk(Disk9(w.PDsk()))
}

// Disks84 turns DRBD 9's disk numbers into those that a P_STATE below level 110
// carries.
func (w StateWord) Disks84() StateWord {
	return w.WithDisk(Disk84(w.Disk())).WithPDsk(Disk84(w.PDsk()))
}

const diskMask = 15

// Disk9 turns a disk number of 8.4 into that of 9.
func Disk9(d uint8) uint8 {
	if d >= 2 && d < diskMask {
		return d + 1
	}
	return d
}

// Disk84 turns a disk number of 9 into that of 8.4; Detaching becomes Failed.
func Disk84(d uint8) uint8 {
	if d > 2 && d < diskMask {
		return d - 1
	}
	return d
}
