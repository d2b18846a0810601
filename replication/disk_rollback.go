package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file finds out a disk that was set back to an older image (rule 35 of docs/internals/protocol.md). Such a disk lacks
// writes for which it has no bit and no extent in its activity log, and it may still have the present generation.
//
// No write reaches a new extent without a transaction of the activity log. So each disk keeps a tally of its
// transactions, and its peers remember that tally. A disk that shows less than a peer has seen was set back.
// record_high_water.go has the tallies outlast a restart.

// tallyInterval is the least time between two tallies that writes make a node send, in ns.
const tallyInterval = 100e6

// tallyNews times the tallies that transactions make us send.
type tallyNews struct {
	toldAt int64 // When a transaction last made us tell the peers.
	dueAt  int64 // When the peers are to be told next, or 0.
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
	isIntact     bool // The peer's last P_TALLY was of a disk, and had tallyIsIntact.
}

// tallyBody is the body of a P_TALLY: the sender's own sighting, and then its last sighting of the receiver. Four
// bytes of flags follow.
type tallyBody [tallyFlagsAt + 4]byte

const (
	sightingSize = 24
	tallyFlagsAt = 2 * sightingSize

	tallyIsIntact = 1 // The sender has not found its own disk rolled back: see disk_rollback_own.go.
)

// theirSighting returns the last known tally of the peer's disk.
func (p *PeerDevice) theirSighting() *sighting {
	s := &p.sightings.theirs
	if s.Disk == 0 {
		*s = p.dev.seen.disks[p.conn.peer]
	}
	return s
}

func (s sighting) put(b []byte) {
	binary.BigEndian.PutUint64(b, s.Disk)
	binary.BigEndian.PutUint64(b[8:], s.Count)
	binary.BigEndian.PutUint64(b[16:], s.gen)
}

func sightingIn(b []byte) sighting {
	be := binary.BigEndian
	return sighting{actlog.Tally{Disk: be.Uint64(b), Count: be.Uint64(b[8:])}, be.Uint64(b[16:])}
}

// This part tells the peers.

// tellTallySoon sets the timer that tells the peers the tally of a transaction that has become stable. It is due at
// once if they have not been told for tallyInterval.
func (d *Device) tellTallySoon() {
	d.noteOwnTally()
	if t := &d.tallyNews; d.store.HasStoredTally() && t.dueAt == 0 {
		t.dueAt = max(d.c.now, t.toldAt+tallyInterval)
	}
}

// tallyTimer tells the peers our tally when that is due. It returns the next deadline, or 0.
func (d *Device) tallyTimer() int64 {
	if t := &d.tallyNews; d.c.now >= t.dueAt {
		t.toldAt, t.dueAt = d.c.now, 0
		for _, p := range d.peerDevices() {
			if p != nil && p.conn.usable() && p.established() && !p.knowsRemoval {
				p.sendTally()
			}
		}
	}
	return d.tallyNews.dueAt
}

// ownSighting returns what we tell peers of our disk. It is zero if there is nothing to tell.
func (d *Device) ownSighting() sighting {
	if tally, ok := d.store.Tally(); ok && d.disk > state.Failed {
		return sighting{tally, d.lineage.Current()}
	}
	return sighting{}
}

// sendTally sends a P_TALLY if the peer knows that packet and it has news. A disk that has no tally begins one.
func (p *PeerDevice) sendTally() {
	if !p.conn.comparesTallies() {
		return
	}
	d, s := p.dev, &p.sightings
	d.seen.isActive = d.seen.isActive || p.conn.keepsRecords()
	if d.store.IsOpen() && d.store.Name() == 0 {
		d.store.BeginTally(d.c.random())
	}
	var body tallyBody
	own := d.ownSighting()
	own.put(body[:])
	p.theirSighting().put(body[sightingSize:])
	if own.Disk != 0 && d.seen.ownDisk == ownDiskIntact {
		body[tallyFlagsAt] = tallyIsIntact
	}
	if body == p.sentTally {
		return
	}
	s.ours.add(own)
	p.sentTally = body
	k := &p.sendOn(wire.Data, wire.PTally).Packet
	k.Bytes = p.sentTally[:] // A write allocates nothing. A later tally may replace this one before the shell reads it.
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
	s.isIntact = ev.Packet.Bytes[tallyFlagsAt]&tallyIsIntact != 0
	s.ours.add(ours)
	ours = p.sightingOfUs(ours)
	if theirs.Disk != 0 && theirs.Disk != p.theirSighting().Disk {
		p.hasOfferedAll = false
	}
	switch {
	case d.disk > state.Failed && d.store.HasLost(ours.Tally):
		d.mendSetBack(p, ours)
	case theirs.IsBehind(s.theirs.Tally) && n.link.joined:
		// The peer has attached a disk, and does not know yet that the disk was set back. The next handshake tells the
		// peer.
		n.connectAnew("the peer's disk was set back to an older image: connecting anew")
	case theirs.Disk != d.store.Name():
		// A disk with our own disk's name is a copy, and is not remembered. If it were copied once more, it
		// would have a lower count than before, and would pass for a disk that was set back.
		s.theirs.add(theirs)
		d.noteSighting(n.peer, s.theirs)
	}
	return nil
}

// This part deals with our own disk once a peer's sighting has shown that the disk was set back.

// mendSetBack restores the invariant that each block in which two disks differ has a bit. All connections of a
// Secondary begin anew, because what was decided over them does not hold. A Primary keeps those that work.
func (d *Device) mendSetBack(teller *PeerDevice, seen sighting) {
	disk := cluster.SetBack{InUse: d.c.inUse(), PeerDiscards: teller.conn.session.PeerDiscards(), OtherGeneration: d.hasLeftGenerationOf(seen),
		HasGoodPrimary: d.directLeader() != nil}
	keepsState := disk.KeepsState()
	if !keepsState {
		d.negotiated = state.Inconsistent
	}
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() && !disk.KeepsConnection(p.established(), p == teller) {
			p.conn.connectAnew("our disk was set back to an older image: connecting anew")
		}
	}
	d.traceSetBack(teller, keepsState)
	if keepsState || d.disk < state.Inconsistent {
		d.markAllBlocks(func(p *PeerDevice) bool { return !p.established() }, func(bool) {})
		return
	}
	d.discardAll(func(bool) {})
}

// checkTallyAtAttach detects that the disk being attached was set back: a connected peer has seen a transaction that
// the disk lacks. No peer has heard of the attach yet, so the connections stay.
func (d *Device) checkTallyAtAttach() {
	d.compareOwnDisk()
	for _, p := range d.peerDevices() {
		if p == nil || !p.conn.usable() {
			continue
		}
		seen := p.sightingOfUs(p.sightings.ours)
		if !d.store.HasLost(seen.Tally) {
			continue
		}
		keepsState := d.hasLeftGenerationOf(seen)
		if !keepsState {
			d.store.LacksData()
		}
		d.traceSetBack(p, keepsState)
		d.markAllBlocks(func(*PeerDevice) bool { return true }, func(bool) {})
	}
}

// hasLeftGenerationOf reports whether our disk has another generation than a peer last saw it in. The
// generations then show which disk is behind. Ours may also be the newer one, if it has been promoted since it
// was set back.
func (d *Device) hasLeftGenerationOf(seen sighting) bool {
	return !uuid.Same(d.lineage.Current(), seen.gen)
}

func (d *Device) traceSetBack(teller *PeerDevice, keepsState bool) {
	why := fmt.Sprintf("the comparison with %s shows that this disk has had later writes, so it was restored from an image or has lost what it had flushed. ", teller.conn.name())
	if keepsState {
		why += "The next resync copies all blocks. If the disk has been used or synchronised since it was set back, run verify"
	} else {
		why += "The disk is Inconsistent until a peer has copied all blocks to it. If no other disk is left, primary --force uses it as it is"
	}
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StSetBack, Vol: int(d.vol), Conn: -1, Why: why})
}

// talliesSeen returns the tallies that the peers and this node have last seen on our disk.
func (d *Device) talliesSeen() []actlog.Tally {
	seen := []actlog.Tally{d.ownStoredSighting().Tally}
	for _, p := range d.peerDevices() {
		if p != nil {
			seen = append(seen, p.sightings.ours.Tally)
		}
	}
	return seen
}
