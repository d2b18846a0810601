package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file finds out a disk that was set back to an older image (rule 35 of docs/internals/protocol.md). Such a disk lacks
// writes for which it has no bit and no extent in its activity log, and it may still have the present generation.
//
// No write reaches a new extent without a transaction of the activity log. So each disk keeps a tally of its
// transactions, and its peers remember that tally. A disk that shows less than a peer has seen was set back.

// tallyInterval is the least time between two tallies that writes make a node send, in ns.
const tallyInterval = 100e6

// tallyLeap is more transactions than a disk stores between an attach and a detach.
const tallyLeap = 1 << 36

// ownTally is the tally of our disk.
type ownTally struct {
	stored actlog.Tally // The tally on stable storage.
	// latest is the tally from which the next transaction counts on. Usually it is the tally of the last transaction
	// that was begun, but an attach sets it to the disk's stored tally, and leapTally raises it.
	latest  actlog.Tally
	writing actlog.Tally // The tally of the transaction in flight.

	// The counts between found and first were left out, so no peer can have seen one of them on this disk. found is
	// the count at the attach. first is that of the first transaction since then, or 0.
	found, first uint64

	due     bool  // A transaction is needed only to store the tally.
	leaping bool  // The disk is being marked as dirty all over. Peers are told no tally until leapTally has raised the count.
	toldAt  int64 // When a transaction last made us tell the peers.
	tellAt  int64 // When the peers are to be told next, or 0.
}

// sighting is a tally that a node has told, with the generation that its disk had then.
type sighting struct {
	actlog.Tally
	gen uint64
}

// add keeps the later of two sightings of one disk. A sighting of another disk replaces s.
func (s *sighting) add(o sighting) {
	if o.Disk != 0 && !o.IsBehind(s.Tally) {
		*s = o
	}
}

// sightings holds the last known tallies of our disk and of a peer's disk. They are kept when the connection ends or a
// disk is detached.
type sightings struct {
	ours, theirs sighting
	sent         tallyBody // The last P_TALLY of this connection.
}

// tallyBody is the body of a P_TALLY: the sender's own sighting, and then its last sighting of the receiver.
type tallyBody [2 * sightingSize]byte

const sightingSize = 24

func (s sighting) put(b []byte) {
	binary.BigEndian.PutUint64(b, s.Disk)
	binary.BigEndian.PutUint64(b[8:], s.Count)
	binary.BigEndian.PutUint64(b[16:], s.gen)
}

func sightingIn(b []byte) sighting {
	be := binary.BigEndian
	return sighting{actlog.Tally{Disk: be.Uint64(b), Count: be.Uint64(b[8:])}, be.Uint64(b[16:])}
}

// This part counts, and tells the peers.

// countTransaction gives the next transaction of the activity log its tally. The first transaction after an attach
// raises the tally by a random amount. So a disk that is written after it was set back does not reach its lost
// counts again.
func (d *Device) countTransaction() {
	t := &d.tally
	switch {
	case t.latest.Disk == 0:
	case t.first == 0:
		t.latest.Count += tallyLeap + d.c.random()%tallyLeap
		t.first = t.latest.Count
	default:
		t.latest.Count++
	}
	t.writing, t.due = t.latest, false
	d.al.SetTally(t.writing)
}

// countReuseOfLog asks for a transaction when PRIMARY_IND is set, so that the tally grows (rule 35).
//
// The activity log may still have extents from an earlier Primary, and writes to them need no transaction. An image
// that was taken between the two Primaries lacks PRIMARY_IND, so its attach would not resync those extents. Without
// this transaction the image would have the present tally too, and nobody would see that it lacks writes.
// A log that has had no transaction since the attach has no extents, and needs none.
func (d *Device) countReuseOfLog() {
	d.tally.due = d.tally.due || d.tally.first != 0
}

// countResync asks for a transaction when our disk becomes the target of a resync, so that the tally grows (rule 35).
// The source clears its bits as we write, although our generation stays until the end. An image from before the
// resync would have that generation too, and would not get those blocks again.
func (d *Device) countResync() {
	d.tally.due = d.tally.due || d.tally.latest.Disk != 0
}

// mayStoreTally reports whether the log may take a transaction that no write asks for. A log that is marked as
// clean must have none, because the next attach would not make it anew, and would number from 0 again.
func (d *Device) mayStoreTally() bool { return !d.moving && d.super.Flags&md.ALClean == 0 }

// transactionStored sets the timer that tells the peers the new tally. It is due at once if they have not been told
// for tallyInterval.
func (d *Device) transactionStored() {
	t := &d.tally
	t.stored = t.writing
	if t.stored.Disk != 0 && t.tellAt == 0 {
		t.tellAt = max(d.c.now, t.toldAt+tallyInterval)
	}
}

// tallyTimer tells the peers our tally when that is due. It returns the next deadline, or 0.
func (d *Device) tallyTimer() int64 {
	if t := &d.tally; d.c.now >= t.tellAt {
		t.toldAt, t.tellAt = d.c.now, 0
		for _, p := range d.peerDevices() {
			if p != nil && p.conn.usable() && p.established() && !p.knowsRemoval {
				p.sendTally()
			}
		}
	}
	return d.tally.tellAt
}

// ownSighting returns what we tell peers of our disk. It is zero if there is nothing to tell.
func (d *Device) ownSighting() sighting {
	t := &d.tally
	switch {
	case d.bm == nil || d.disk <= state.Failed || t.leaping || t.stored.Count < t.found:
		return sighting{}
	case t.stored.Disk == 0: // The disk has stored no count yet. Its new name tells the peers that it is another disk.
		return sighting{actlog.Tally{Disk: t.latest.Disk}, d.ids.Current()}
	}
	return sighting{t.stored, d.ids.Current()}
}

// sendTally sends a P_TALLY if the peer knows that packet and it has news. A disk that has no tally begins one.
func (p *PeerDevice) sendTally() {
	if !p.conn.comparesTallies() {
		return
	}
	d, s := p.dev, &p.sightings
	if d.bm != nil && d.tally.latest.Disk == 0 {
		d.tally.latest.Disk, d.tally.due = d.c.random()|1, true
	}
	var body tallyBody
	own := d.ownSighting()
	own.put(body[:])
	s.theirs.put(body[sightingSize:])
	if body == s.sent {
		return
	}
	s.ours.add(own)
	s.sent = body
	k := &p.sendOn(wire.Data, wire.PTally).Packet
	k.Bytes = s.sent[:] // A write allocates nothing. A later tally may replace this one before the shell reads it.
	if !p.established() {
		k.Bytes = slices.Clone(k.Bytes)
	}
}

// onTally takes a P_TALLY. The first one of a connection comes before the peer's first P_STATE, so nothing has
// been decided yet on the word of a disk that was set back.
func (c *Core) onTally(n *Connection, p *PeerDevice, ev *Event) error {
	if p == nil || !n.comparesTallies() || len(ev.Packet.Bytes) != len(tallyBody{}) {
		return errors.New("it was not agreed on, or is of no volume")
	}
	d, s := p.dev, &p.sightings
	theirs, ours := sightingIn(ev.Packet.Bytes), sightingIn(ev.Packet.Bytes[sightingSize:])
	if !p.introduced {
		p.sendTally() // The peer must hear the tally that we remember of its disk before its new tally replaces that memory.
	}
	s.ours.add(ours)
	if theirs.Disk != 0 && theirs.Disk != s.theirs.Disk {
		p.hasOfferedAll = false
	}
	switch {
	case d.disk > state.Failed && d.hasLost(ours):
		d.mendSetBack(p, ours)
	case theirs.IsBehind(s.theirs.Tally) && n.link.joined:
		// The peer has attached a disk, and does not know yet that the disk was set back. The next handshake tells the
		// peer.
		n.fail(state.NetworkFailure, "the peer's disk was set back to an older image: connecting anew")
	case theirs.Disk != d.tally.latest.Disk:
		// A disk with our own disk's name is a copy, and is not remembered. If it were copied once more, it
		// would have a lower count than before, and would pass for a disk that was set back.
		s.theirs.add(theirs)
	}
	return nil
}

// This part deals with our own disk once a peer's sighting has shown that the disk was set back.

// hasLost reports whether a peer's sighting of our disk is of a transaction that the disk does not have.
func (d *Device) hasLost(seen sighting) bool {
	t := &d.tally
	if d.bm == nil || t.leaping || seen.Disk != t.latest.Disk {
		return false
	}
	return cluster.Counts{Found: t.found, First: t.first, Latest: t.latest.Count}.Lack(seen.Count)
}

// mendSetBack restores the invariant that each block in which two disks differ has a bit. All connections of a
// Secondary begin anew, because what was decided over them does not hold. A Primary keeps those that work.
func (d *Device) mendSetBack(witness *PeerDevice, seen sighting) {
	disk := cluster.SetBack{InUse: d.c.inUse(), PeerDiscards: witness.conn.session.PeerDiscards(), OtherGeneration: d.hasLeftGenerationOf(seen),
		HasGoodPrimary: d.directLeader() != nil}
	keepsState := disk.KeepsState()
	if !keepsState {
		d.negotiated = state.Inconsistent
	}
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() && !disk.KeepsConnection(p.established(), p == witness) {
			p.conn.fail(state.NetworkFailure, "our disk was set back to an older image: connecting anew")
		}
	}
	d.traceSetBack(witness, keepsState)
	if keepsState || d.disk < state.Inconsistent {
		d.markAllBlocks(func(p *PeerDevice) bool { return !p.established() }, func(bool) {})
		return
	}
	d.discardAll(func(bool) {})
}

// checkTallyAtAttach detects that the disk being attached was set back: a connected peer has seen a transaction that
// the disk lacks. No peer has heard of the attach yet, so the connections stay.
func (d *Device) checkTallyAtAttach() {
	for _, p := range d.peerDevices() {
		if p == nil || !p.conn.usable() || !d.hasLost(p.sightings.ours) {
			continue
		}
		keepsState := d.hasLeftGenerationOf(p.sightings.ours)
		if !keepsState {
			d.super.Flags &^= md.Consistent | md.WasUpToDate
		}
		d.traceSetBack(p, keepsState)
		d.markAllBlocks(func(*PeerDevice) bool { return true }, func(bool) {})
	}
}

// hasLeftGenerationOf reports whether our disk has another generation than a peer last saw it in. The
// generations then show which disk is behind. Ours may also be the newer one, if it has been promoted since it
// was set back.
func (d *Device) hasLeftGenerationOf(seen sighting) bool {
	return !uuid.Same(d.ids.Current(), seen.gen)
}

func (d *Device) traceSetBack(witness *PeerDevice, keepsState bool) {
	why := fmt.Sprintf("node %d has seen later writes on this disk, so it was restored from an image or has lost what it had flushed. ", witness.conn.peer)
	if keepsState {
		why += "The next resync copies all blocks. If the disk has been used or synchronised since it was set back, run verify"
	} else {
		why += "The disk is Inconsistent until a peer has copied all blocks to it. If no other disk is left, primary --force uses it as it is"
	}
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StSetBack, Vol: int(d.vol), Conn: -1, Why: why})
}

// leapTally raises our tally above every count that the disk may have had, so that no peer detects the same setback a
// second time. It is called once the meta data on disk say that any block may differ.
func (d *Device) leapTally() {
	t := &d.tally
	if t.latest.Disk == 0 {
		return
	}
	for _, p := range d.peerDevices() {
		if p != nil && t.latest.IsBehind(p.sightings.ours.Tally) {
			t.latest = p.sightings.ours.Tally
		}
	}
	t.latest.Count += tallyLeap
	t.found, t.first, t.due = t.latest.Count, 0, true
}
