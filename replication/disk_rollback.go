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

// This file detects a disk that was rolled back ("set back") to an older image (rule DiskRollback). Such a disk lacks
// writes for which it has no bit and no extent in its activity log, and it may still have the present generation.
//
// No write reaches a new extent without a transaction of the activity log. So each disk numbers its transactions, and
// its peers remember the highest AL sequence number that they have seen: the high-water mark. A disk that shows a lower
// number was rolled back. record_high_water.go stores the marks, so that they survive a restart.
//
// The first transaction after an attach raises the number by a large random amount, so a disk that is written after its
// rollback does not reach its lost numbers again. The number also leaps when all blocks have been marked, so that no
// second peer reports the repaired disk.
//
// Writes that went only to extents in the image's activity log need no number: the disk looks crashed, and the resync
// of those extents repairs it. That holds only for an image that was taken while a Primary wrote to the disk. So a disk
// also stores a transaction when a Primary begins to use a log that still has extents from before. It stores one at the
// start of each resync to it, because the source clears bits for blocks that an earlier image lacks, and one when the
// findings of a verify change.
//
// A disk that was rolled back becomes Inconsistent, unless applications use it, the peer has --discard-my-data, or it
// has another generation than the peer saw it in and no Primary with an UpToDate disk is connected. In those cases the
// generations choose the source of the full resync.

// alSeqInterval is the minimum time between two P_AL_SEQ packets that writes cause, in ns.
const alSeqInterval = 100e6

// alSeqUpdates rate-limits the P_AL_SEQ packets that follow transactions of the activity log.
type alSeqUpdates struct {
	toldAt int64 // When a transaction last made us tell the peers.
	dueAt  int64 // When the peers are to be told next, or 0.
}

// highWaterMark is the highest AL sequence number that a disk is known to have reached, with the generation that the
// disk had then.
type highWaterMark struct {
	actlog.Seq
	gen uint64
}

// add raises the mark s to o. The mark of another disk replaces s.
func (s *highWaterMark) add(o highWaterMark) {
	if o.Disk != 0 && !o.IsBehind(s.Seq) {
		*s = o
	}
}

// highWaterMarks has the marks of our disk and of a peer's disk. They are kept when the connection ends or a disk is
// detached.
type highWaterMarks struct {
	ours, theirs highWaterMark
	isIntact     bool // The peer's last P_AL_SEQ was of a disk, and had alSeqIsIntact.
}

// alSeqBody is the body of a P_AL_SEQ: the mark of the sender's disk, and then the sender's mark for the receiver's
// disk. Four bytes of flags follow.
type alSeqBody [alSeqFlagsAt + 4]byte

const (
	highWaterMarkSize = 24
	alSeqFlagsAt      = 2 * highWaterMarkSize

	alSeqIsIntact = 1 // The sender has not found its own disk rolled back: see disk_rollback_own.go.
)

// theirHighWaterMark returns the high-water mark of the peer's disk.
func (p *PeerDevice) theirHighWaterMark() *highWaterMark {
	s := &p.highWaterMarks.theirs
	if s.Disk == 0 {
		*s = p.dev.highWater.disks[p.conn.peer]
	}
	return s
}

func (s highWaterMark) put(b []byte) {
	binary.BigEndian.PutUint64(b, s.Disk)
	binary.BigEndian.PutUint64(b[8:], s.Count)
	binary.BigEndian.PutUint64(b[16:], s.gen)
}

func decodeHighWaterMark(b []byte) highWaterMark {
	be := binary.BigEndian
	return highWaterMark{actlog.Seq{Disk: be.Uint64(b), Count: be.Uint64(b[8:])}, be.Uint64(b[16:])}
}

// This part exchanges the AL sequence numbers with the peers.

// sendALSeqSoon is called when a transaction of the activity log has become stable. It schedules a P_AL_SEQ to the
// peers, which is due at once if none has been sent for alSeqInterval.
func (d *Device) sendALSeqSoon() {
	d.noteOwnALSeq()
	if t := &d.alSeqUpdates; d.store.HasStoredALSeq() && t.dueAt == 0 {
		t.dueAt = max(d.c.now, t.toldAt+alSeqInterval)
	}
}

// alSeqTimer sends the scheduled P_AL_SEQ packets when they are due. It returns the next deadline, or 0.
func (d *Device) alSeqTimer() int64 {
	if t := &d.alSeqUpdates; d.c.now >= t.dueAt {
		t.toldAt, t.dueAt = d.c.now, 0
		for _, p := range d.peerDevices() {
			if p != nil && p.conn.usable() && p.established() && !p.knowsRemoval {
				p.sendALSeq()
			}
		}
	}
	return d.alSeqUpdates.dueAt
}

// ownHighWaterMark returns the present AL sequence number and generation of our disk, or zero if there is no usable
// disk.
func (d *Device) ownHighWaterMark() highWaterMark {
	if alSeq, ok := d.store.ALSeq(); ok && d.disk > state.Failed {
		return highWaterMark{alSeq, d.gens.Current()}
	}
	return highWaterMark{}
}

// sendALSeq sends a P_AL_SEQ if the peer knows that packet, and its contents have changed. A disk that has no sequence
// yet begins one.
func (p *PeerDevice) sendALSeq() {
	if !p.conn.comparesALSeqs() {
		return
	}
	d, s := p.dev, &p.highWaterMarks
	d.highWater.isActive = d.highWater.isActive || p.conn.keepsRecords()
	if d.store.IsOpen() && d.store.DiskID() == 0 {
		d.store.BeginALSeq(d.c.random())
	}
	var body alSeqBody
	own := d.ownHighWaterMark()
	own.put(body[:])
	p.theirHighWaterMark().put(body[highWaterMarkSize:])
	if own.Disk != 0 && d.highWater.ownDisk == ownDiskIntact {
		body[alSeqFlagsAt] = alSeqIsIntact
	}
	if body == p.sentALSeq {
		return
	}
	s.ours.add(own)
	p.sentALSeq = body
	k := &p.sendOn(wire.Data, wire.PALSeq).Packet
	k.Bytes = p.sentALSeq[:] // A write allocates nothing. A later number may replace this one before the shell reads it.
	if !p.established() {
		k.Bytes = slices.Clone(k.Bytes)
	}
}

// onALSeq handles a P_AL_SEQ. The first one of a connection comes before the peer's first P_STATE, so a rollback is
// detected before any decision relies on that disk.
func (c *Core) onALSeq(n *Connection, p *PeerDevice, ev *Event) error {
	if p == nil || !n.comparesALSeqs() || len(ev.Packet.Bytes) != len(alSeqBody{}) {
		return errors.New("it was not agreed on, or is of no volume")
	}
	d, s := p.dev, &p.highWaterMarks
	theirs, ours := decodeHighWaterMark(ev.Packet.Bytes), decodeHighWaterMark(ev.Packet.Bytes[highWaterMarkSize:])
	if !p.introduced {
		p.sendALSeq() // The peer must get our mark for its disk before its new number replaces that mark.
	}
	s.isIntact = ev.Packet.Bytes[alSeqFlagsAt]&alSeqIsIntact != 0
	s.ours.add(ours)
	ours = p.highWaterMarkOfUs(ours)
	if theirs.Disk != 0 && theirs.Disk != p.theirHighWaterMark().Disk {
		p.hasOfferedAll = false
	}
	switch {
	case d.disk > state.Failed && d.store.HasLost(ours.Seq):
		d.repairRollback(p, ours)
	case theirs.IsBehind(s.theirs.Seq) && n.link.joined:
		// The peer has attached a disk, and does not know yet that the disk was rolled back. The next handshake tells
		// the peer.
		n.connectAnew("the peer's disk was set back to an older image: connecting anew")
	case theirs.Disk != d.store.DiskID():
		// A disk with the ID of our own disk is a copy of it, and gets no mark. If it were copied once more, it would
		// have a lower number than before, and would seem rolled back.
		s.theirs.add(theirs)
		d.noteHighWaterMark(n.peer, s.theirs)
	}
	return nil
}

// This part repairs our own disk once a peer's high-water mark has shown that it was rolled back.

// repairRollback marks all blocks, which restores the invariant that each block in which two disks differ has a bit.
// reporter is the peer whose mark, seen, has shown the rollback. A Secondary restarts all its connections, because
// their handshakes relied on the disk. A Primary keeps those that work.
func (d *Device) repairRollback(reporter *PeerDevice, seen highWaterMark) {
	disk := cluster.Rollback{InUse: d.c.inUse(), PeerDiscards: reporter.conn.session.PeerDiscards(), OtherGeneration: d.hasLeftGenerationOf(seen),
		HasGoodPrimary: d.directLeader() != nil}
	keepsState := disk.KeepsState()
	if !keepsState {
		d.negotiated = state.Inconsistent
	}
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() && !disk.KeepsConnection(p.established(), p == reporter) {
			p.conn.connectAnew("our disk was set back to an older image: connecting anew")
		}
	}
	d.traceRollback(reporter, keepsState)
	if keepsState || d.disk < state.Inconsistent {
		d.markAllBlocks(func(p *PeerDevice) bool { return !p.established() }, func(bool) {})
		return
	}
	d.discardAll(func(bool) {})
}

// checkALSeqAtAttach detects that the disk being attached was rolled back: a connected peer has seen a transaction that
// the disk lacks. No peer has heard of the attach yet, so the connections stay.
func (d *Device) checkALSeqAtAttach() {
	d.compareOwnDisk()
	for _, p := range d.peerDevices() {
		if p == nil || !p.conn.usable() {
			continue
		}
		seen := p.highWaterMarkOfUs(p.highWaterMarks.ours)
		if !d.store.HasLost(seen.Seq) {
			continue
		}
		keepsState := d.hasLeftGenerationOf(seen)
		if !keepsState {
			d.store.LacksData()
		}
		d.traceRollback(p, keepsState)
		d.markAllBlocks(func(*PeerDevice) bool { return true }, func(bool) {})
	}
}

// hasLeftGenerationOf reports whether our disk has another generation than a peer last saw it in. The generations then
// show which disk is behind. Ours may also be the newer one, if it has been promoted since it was rolled back.
func (d *Device) hasLeftGenerationOf(seen highWaterMark) bool {
	return !uuid.Same(d.gens.Current(), seen.gen)
}

func (d *Device) traceRollback(reporter *PeerDevice, keepsState bool) {
	why := fmt.Sprintf("the comparison with %s shows that this disk has had later writes, so it was restored from an image or has lost what it had flushed. ", reporter.conn.name())
	if keepsState {
		why += "The next resync copies all blocks. If the disk has been used or synchronised since it was set back, run verify"
	} else {
		why += "The disk is Inconsistent until a peer has copied all blocks to it. If no other disk is left, primary --force uses it as it is"
	}
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StSetBack, Vol: int(d.vol), Conn: -1, Why: why})
}

// alSeqsSeen returns the high-water marks that this node and the peers have for our disk.
func (d *Device) alSeqsSeen() []actlog.Seq {
	seen := []actlog.Seq{d.ownStoredHighWaterMark().Seq}
	for _, p := range d.peerDevices() {
		if p != nil {
			seen = append(seen, p.highWaterMarks.ours.Seq)
		}
	}
	return seen
}
