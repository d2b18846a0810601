package twopc

// Resize makes a change one of a volume's size. Every node tells how much room it has, and the
// initiator commits no more than the least. Primaries are those with a disk then.
type Resize struct {
	Is       bool
	UserSize uint64 // sectors that were asked for, 0: as many as there are
	Flags    uint16 // this package doesn't read them
}

// narrow takes note of a node that has so much room.
func (t *transaction) narrow(room uint64) {
	if t.Change.Resize.Is && room != 0 && (t.room == 0 || room < t.room) {
		t.room = room
	}
}

// Tally is what the votes on the transaction that runs come to so far; zero if none runs.
func (n *Node) Tally() Message {
	if n.now == nil {
		return Message{}
	}
	return n.now.vote()
}

// Offer is Decide for a resize: the own vote, and the room that we have. The initiator offers last,
// and what it offers is the new size.
func (n *Node) Offer(v Vote, room uint64) {
	if t := n.now; t != nil && t.waits.Has(n.Self) {
		t.narrow(room)
		t.result.Primaries |= v.Primaries
		n.Decide(v.Kind)
	}
}
