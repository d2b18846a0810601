package replication

import (
	"errors"

	"github.com/urbd/urbd/replication/compare"

	"github.com/urbd/urbd/replication/internal/findings"
	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file keeps the differences that a verify has found, the findings, from being copied in a direction that nobody
// chose. A verify cannot tell which of two versions is right. With a dirty bit, the next resync would overwrite one of
// them, so findings are stored in the superblock instead. A block is found toward the peer from which it differs. It is
// kept if resyncs leave it out, which the other nodes also do for that block. A finding ends when the block is written
// or found equal, or when an administrator chooses a side.
//
// Package findings owns that state and explains it. With a peer that does not keep findings, a verify sets bits as DRBD
// does.

// This part begins and ends findings.

// noteFinding records a block that differs from the peer's.
func (p *PeerDevice) noteFinding(from, end unit.Sector) {
	d := p.dev
	if d.store.IsOpen() {
		d.store.Findings().Add(from, end, p.conn.node(), d.peersWithAllWrites(from, end, p))
		d.storeNewFindings()
	}
}

// peersWithAllWrites returns the peers whose disks are known to have got every write that ours has in a range.
// verifier is the peer with which the range has just been compared, or nil. The order of a verify's packets shows that
// our writes have reached that peer. For another peer only protocol C does.
func (d *Device) peersWithAllWrites(from, end unit.Sector, verifier *PeerDevice) (set nodes.Set) {
	if d.disk != state.UpToDate || d.active.Overlaps(from, end, interval.Write|interval.PeerWrite|interval.Resync) {
		return 0
	}
	for _, q := range d.peerDevices() {
		if q == nil || q.slot < 0 || !q.isInSync() || !q.conn.keepsFindings() {
			continue
		}
		mayBeOnItsWay := q.hasPendingWrite(from, end) || q != verifier && d.c.inUse() && q.conn.net.Protocol != ProtocolC
		isOwed := q.marks().Count(unit.BitOf(from), unit.BitsFor(end)) > 0
		set |= q.conn.node().If(!mayBeOnItsWay && !isOwed)
	}
	return set
}

// isInSync reports whether both disks are UpToDate, and get the same writes.
func (p *PeerDevice) isInSync() bool {
	return (p.repl == state.Established || p.repl.Verifying()) && p.disk == state.UpToDate && p.dev.disk == state.UpToDate
}

// storeNewFindings has the superblock written, after the flush that newly kept blocks need.
func (d *Device) storeNewFindings() {
	if !d.store.Findings().BeginFlush() {
		d.store.Sync(nil)
		return
	}
	d.store.FlushData(func(ok bool) {
		d.store.Findings().EndFlush(ok)
		if ok {
			d.storeNewFindings()
		}
	})
}

func (d *Device) storeFindingsIf(changed bool) {
	if changed {
		d.store.Sync(nil)
	}
}

// sendFindingToThirdNodes has the other disks keep a range out of resyncs too. Otherwise one of them could overwrite
// one of the two versions after a crash, or be overwritten with one.
func (p *PeerDevice) sendFindingToThirdNodes(from, end unit.Sector) {
	if !p.conn.keepsFindings() {
		return
	}
	for ; from < end && p.ov.CountTold(); from += wire.MaxTrimSize / unit.SectorSize {
		for _, q := range p.dev.peerDevices() {
			if q != nil && q != p && q.isInSync() && q.conn.usable() && q.conn.keepsFindings() && !q.knowsRemoval {
				k := &q.sendOn(wire.Data, wire.PFound).Packet
				k.Sector, k.Size = from, uint32(min((end-from).Bytes(), wire.MaxTrimSize))
			}
		}
	}
}

// keepOnAllDisks has every disk keep a range in which a comparison has found a difference. foundFor names the disks
// with which a node counts the range as found. A scrub names none, because it reports and repairs the range by itself.
func (d *Device) keepOnAllDisks(s compare.Span, foundFor func(node uint8) nodes.Set) {
	if d.store.IsOpen() {
		d.store.Findings().Add(s.From, s.End, foundFor(d.c.cfg.NodeID), d.peersWithAllWrites(s.From, s.End, nil))
		d.storeNewFindings()
	}
	for _, p := range d.peerDevices() {
		if p != nil && p.isGoodCopy() && p.established() && p.conn.usable() && p.conn.keepsFindings() && !p.knowsRemoval {
			k := &p.sendOn(wire.Data, wire.PFound).Packet
			k.Sector, k.Size, k.Flags = s.From, uint32((s.End - s.From).Bytes()), uint32(foundFor(p.conn.peer))
		}
	}
}

// onFound keeps a range in which two disks differ. If ours is one of them, the packet may say so.
func (c *Core) onFound(_ *Connection, p *PeerDevice, ev *Event) error {
	k, d := ev.Packet, p.dev
	if !d.store.IsOpen() || d.inDevice(k.Sector, k.Size, wire.MaxTrimSize) != nil {
		return nil // The packet may have crossed a detach or a resize.
	}
	end := k.Sector + unit.SectorsOf(uint64(k.Size))
	d.store.Findings().Add(k.Sector, end, nodes.Set(k.Flags)&^c.self(), d.peersWithAllWrites(k.Sector, end, nil))
	d.storeNewFindings()
	return nil
}

// endFindingsForWrite ends the findings in a range that is about to be written. It returns false if the write has to
// wait for the superblock. Callers ask IsWatching first, which is all that a volume without findings pays.
func (d *Device) endFindingsForWrite(from, end unit.Sector) bool {
	if d.disk < state.Inconsistent {
		return true
	}
	mayBegin, changed := d.store.Findings().Write(from, end)
	d.storeFindingsIf(changed)
	return mayBegin
}

// endFindings ends the findings with the peer in a range, because the two disks are equal there or are being made so.
func (p *PeerDevice) endFindings(from, end unit.Sector) {
	p.dev.storeFindingsIf(p.dev.store.Findings().Equal(from, end, int(p.conn.peer)))
}

// foundBlocks returns how many blocks differ from the peer's, and how many of those have no dirty bit.
func (p *PeerDevice) foundBlocks() (all, unmarked uint64) {
	d := p.dev
	if !d.store.Findings().IsWatching() || !d.store.IsOpen() || p.slot < 0 {
		return 0, 0
	}
	for first, end := range d.store.Findings().Found(int(p.conn.peer)) {
		all += uint64(end - first)
		unmarked += uint64(end-first) - p.marks().Count(first, end)
	}
	return all, unmarked
}

// hasExposedFindings reports whether the resync after a crash may copy a block that differs from the peer's, as far as
// this node can tell.
func (p *PeerDevice) hasExposedFindings() bool {
	var disks nodes.Set
	for _, q := range p.dev.peerDevices() {
		if q == nil || q.slot < 0 || q.conf.Client {
			continue
		}
		if q.conn.levelIsKnown() && !q.conn.keepsFindings() {
			return true
		}
		disks |= q.conn.node()
	}
	return !p.dev.conf.ALUpdates || p.dev.store.Findings().IsExposed(int(p.conn.peer), disks)
}

// This part leaves kept blocks out of a resync. The target asks for such a block with the id idOfKept. If the source
// keeps the block too, it answers P_RS_KEPT in place of the data. Both nodes then go on as if the block had been written.

// idOfKept is the block id of a resync request for a block that the target keeps.
const idOfKept = wire.IDSyncer - 2

// keeps reports whether a range is to stay as it is in a resync with the peer.
func (p *PeerDevice) keeps(from, end unit.Sector, asSource bool) bool {
	list, peer := p.dev.store.Findings(), int(p.conn.peer)
	return list.IsWatching() && p.conn.keepsFindings() && !list.IsChosen(peer, asSource) && list.Keeps(from, end, peer)
}

// endBeforeKept shortens a resync request so that a kept block is asked for by itself. The source may keep only
// some of the blocks that we keep.
func (p *PeerDevice) endBeforeKept(first, end unit.Bit) unit.Bit {
	list, peer := p.dev.store.Findings(), int(p.conn.peer)
	if !list.IsWatching() || !p.conn.keepsFindings() || list.IsChosen(peer, false) {
		return end
	}
	return max(first+1, unit.BitOf(list.NextKept(first.Sector(), end.Sector(), peer)))
}

// answerAsKept answers a resync request for a block that both nodes keep.
func (c *Core) answerAsKept(r *peerReq) {
	p := r.p
	p.unacked--
	p.traffic.Sent(r.span())
	k := &p.sendOn(wire.Data, wire.PRSKept).Packet
	k.Sector, k.Size = r.sector, r.bytes
	c.putPeerReq(r)
}

// onRSKept takes the source's answer that it keeps the block too.
func (c *Core) onRSKept(_ *Connection, p *PeerDevice, ev *Event) error {
	r := p.takeRequest(ev.Packet.Sector, ev.Packet.Size)
	switch {
	case r != nil && r.isOffer:
		return c.writeOwnCopy(r, ev)
	case r == nil || !r.kept:
		return errors.New("no request for a kept block waits for it")
	case r.isStale():
		p.dropStale(r, true)
	default:
		p.rs.Arrived(r.sectors())
		p.traffic.Answered(r.sectors())
		p.unacked++
		c.resyncWritten(r, true)
	}
	return nil
}

// This part has the ways in which an administrator chooses a direction.

// chooseDirection has the next resync with the peer copy the findings, if it has this direction.
func (p *PeerDevice) chooseDirection(asSource bool) {
	p.dev.store.Findings().Choose(int(p.conn.peer), asSource, !p.isInSync())
}

// markFindings sets the dirty bits of the blocks that differ from the peer's, so that the next resync copies them.
func (p *PeerDevice) markFindings() {
	if all, _ := p.foundBlocks(); all == 0 {
		return
	}
	for first, end := range p.dev.store.Findings().Found(int(p.conn.peer)) {
		p.dev.store.MakeRoom()
		p.setOutOfSync(first.Sector(), (end - first).Sector())
	}
	p.dev.store.WriteBitmap(nil)
}

// markChosenFindings is called before our bitmap is sent. It adds the findings if the resync has the chosen direction.
func (p *PeerDevice) markChosenFindings() {
	if p.awaitsBitmap() && p.dev.store.Findings().IsChosen(int(p.conn.peer), p.repl == state.WFBitMapS) {
		p.markFindings()
	}
}

// giveUpFindings sets the dirty bits of the blocks that differ from the peer's, and no longer keeps them out of resyncs
// with the given nodes. The caller must store a state or a generation that decides the direction of that resync.
func (p *PeerDevice) giveUpFindings(toward nodes.Set) {
	p.markFindings()
	var found []transfer.Span
	for first, end := range p.dev.store.Findings().Found(int(p.conn.peer)) {
		found = append(found, transfer.Span{From: first.Sector(), End: end.Sector()})
	}
	for _, s := range found {
		p.dev.store.Findings().Release(s.From, s.End, toward)
	}
}

// chooseOurVersions is called for new-current-uuid, which makes our disk the source for every peer. With clearsBitmap
// the administrator says instead that the disks are equal.
func (d *Device) chooseOurVersions(clearsBitmap bool) {
	for _, p := range d.peerDevices() {
		switch {
		case p == nil:
		case clearsBitmap:
			p.endFindings(0, findings.End)
		default:
			p.giveUpFindings(p.conn.node())
		}
	}
}

// chooseOurVersionsForNextResync is called for new-current-uuid under a record, where the command begins no
// generation by itself. So it is not certain that a resync follows, and the blocks stay kept until then.
func (d *Device) chooseOurVersionsForNextResync() {
	for _, p := range d.peerDevices() {
		if p != nil {
			p.chooseDirection(true)
		}
	}
}

// expireChoice ends the choice of a direction when the disks are in sync again, so that no later resync uses it.
func (p *PeerDevice) expireChoice() {
	if p.isInSync() {
		p.dev.store.Findings().InSync(int(p.conn.peer))
	}
}
