package replication

import (
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the resyncs of a cluster (rule ResyncOffers). Each node that has data which a peer lacks offers a
// resync by sending its bitmap, and the peer accepts one offer at a time; see cluster.Offer.
//
// The target also ends the resync, which is harder than in a pair, because the Primary may be a third node that writes
// to both disks meanwhile. The target must know of each write that only one of the two disks has got. Stamps, which
// count the writes within a generation, normally show that. Where they cannot, the target asks the Primary with
// P_FLUSH_REQUESTS, which despite its name flushes no disk. A leader is a Primary that has announced its data, and a
// kernel is a peer that runs kernel DRBD.

// owesOffer reports whether we have to offer the peer a resync.
func (p *PeerDevice) owesOffer() bool {
	relation, ok := p.relation()
	if !ok || p.slot < 0 || p.dev.leaving {
		return false
	}
	w := p.exchange()
	if p.conn.decidesResyncsItself() {
		return w.kernel.AwaitsOffer(p.dev.disk, relation)
	}
	if !w.hasReport || !peerreport.MayTake(&w.heard, relation.Mirror()) {
		return false
	}
	mine := p.ourReport()
	return peerreport.ShouldResync(&mine, &w.heard, relation.Mirror())
}

// wantsResync reports whether we want a resync from the peer.
func (p *PeerDevice) wantsResync() bool {
	d, w := p.dev, p.exchange()
	if p.slot < 0 || !p.hasUsableData() || d.disk == state.UpToDate || d.disk < state.Inconsistent {
		return false
	}
	relation, ok := p.relation()
	if !ok || d.cluster.writers != d.leaders() {
		return false
	}
	mine, theirs := p.ourReport(), p.peerReport()
	if uuid.Same(theirs.Gen, uuid.JustCreated) {
		return false // The peer is a kernel that has skipped the initial sync, and is about to tell us so.
	}
	if p.conn.decidesResyncsItself() {
		return w.kernel.ShouldResync(&theirs, &mine, relation)
	}
	return peerreport.ShouldResync(&theirs, &mine, relation)
}

// hasUsableData reports whether we evaluate the peer's disk good enough to be our source.
func (p *PeerDevice) hasUsableData() bool {
	return p.disk == state.UpToDate || p.exchange().unstableSource.wanted
}

// offerResync begins a resync with us as the source, if one is due.
func (p *PeerDevice) offerResync() {
	w := p.exchange()
	if w.offer.Crossed && !p.send.active {
		w.offer.Crossed = false
		if p.repl == state.WFBitMapS {
			// If our bitmap never left, the peer did not see the offers cross, and waits for our answer.
			w.offer.Received = w.offer.Received || w.offer.Unsent && p.conn.tradesOffers()
			p.moveTo(state.Established, "both offer a resync")
		}
	}
	if p.recv.active || p.send.active || !w.offer.MayOffer(p.repl, state.Repl(p.peerRepl)) || !p.owesOffer() {
		return
	}
	if p.dev.beingResized() {
		return // Our vote says that the bitmap may change its size. The two bitmaps of an exchange need one size.
	}
	if p.conn.decidesResyncsItself() && p.stabilityHasChanged() {
		p.sendUUIDs(0) // A kernel stays Inconsistent after a resync from a source that it believes to be unstable.
	}
	p.chooseKindOfOffer()
	p.moveTo(state.WFBitMapS, "the peer lacks data")
	p.sendOffer()
}

// moveTo changes the replication state and tells the peer.
func (p *PeerDevice) moveTo(to state.Repl, why string) {
	p.dev.c.request(why, func(s *resource.State) { p.of(s).Move(to) })
	p.sendState()
}

// sendOffer sends our bitmap. If the bitmap does not reach back to the peer's generation, it first adds every
// block that the peer may lack.
func (p *PeerDevice) sendOffer() {
	d, w := p.dev, p.exchange()
	w.kernel.Resync = kernelpeer.NoResync
	p.ov.ResyncOffered()
	p.voidPending()
	if p.conn.sendsReports() {
		p.rs.OfferedAt(d.c.now)
	} else {
		p.rs.Offered()
	}
	target := cluster.Target{Ancestry: w.peerUUIDs, TradesOffers: p.conn.tradesOffers(), IsDayZero: d.isDayZero(w.peerUUIDs.Current),
		HasSpareSlot: d.store.KnowsWrittenBlocks(), Resumes: p.resumesFirstResync()}
	p.hasOfferedAll = target.IsDayZero
	switch target.Lacks(d.gens.Current(), p.gen().Bitmap) {
	case cluster.MarkedBlocks:
		p.startBitmap()
	case cluster.WrittenBlocks:
		d.store.MarkWrittenBlocks(p.slot)
		p.startBitmap()
	case cluster.AllBlocks:
		moves := p.replChanges
		w.offer.Unsent = true
		p.fullSync(func(ok bool) {
			if ok && p.replChanges == moves {
				p.startBitmap()
			}
		})
	}
}

// resumesFirstResync reports whether the peer's disk of day 0 is in the middle of a resync that we have offered to it.
// A kernel sends no P_AL_SEQ, and so does not identify its disk. The peer's dirty bits are then the only sign that the
// disk is still the same.
//
// Any other disk of day 0 is offered every block that was ever written. All such disks have one generation, so we may
// have cleared our bits for an earlier one whose resync was cut short, or have set none for writes that an earlier one
// got from a third node (invariant DirtyBits).
func (p *PeerDevice) resumesFirstResync() bool {
	theirs := p.peerReport()
	return p.hasOfferedAll && theirs.Disk == state.Inconsistent && (p.conn.comparesALSeqs() || theirs.Is(peerreport.Dirty))
}

// seekSource looks for a resync source if our disk lacks data, and answers the offers of the peers.
func (d *Device) seekSource() {
	if from := d.source(); from != nil {
		from.keepSource()
	}
	for p := range d.members() {
		w := p.exchange()
		if p.repl == state.Established && state.Repl(p.peerRepl) == state.Ahead && d.disk >= state.Inconsistent {
			p.moveTo(state.Behind, "the peer is Ahead") // The peer announced that while we were in another state.
		}
		if d.source() == nil && p.repl == state.Established && !w.offer.Replied && p.wantsResync() {
			p.askKernel()
			p.moveTo(state.WFBitMapT, "the peer has data that we lack")
		}
		switch w.offer.Answer(p.repl, d.disk, p.conn.tradesOffers()) {
		case cluster.Accept:
			w.offer.Replied = true
			p.ov.ResyncOffered()
			w.kernel.BeginTarget()
			p.sendBitmap(p.startTarget9)
		case cluster.Decline:
			p.decline()
		}
	}
}

// keepSource continues a resync of which we are the target, or ends it if it can no longer make the disks
// equal.
func (p *PeerDevice) keepSource() {
	w := p.exchange()
	switch {
	case p.repl == state.WFBitMapT && !w.offer.Replied && (!p.wantsResync() || state.Repl(p.peerRepl) == state.Ahead):
		p.moveTo(state.Established, "no resync from this peer")
	case !p.repl.Syncing():
	case !p.serves() && !p.servesAsUnstableSource():
		p.moveTo(state.Established, "the source can't give all data any more")
	default:
		p.dev.cluster.partialGeneration = p.peerReport().Gen
		p.endResyncIfCaughtUp()
	}
}

// decline refuses an offer by answering as if the resync had begun and ended. A kernel needs our bitmap
// first.
func (p *PeerDevice) decline() {
	w := p.exchange()
	end := func() {
		w.offer.Received, w.offer.Replied = false, false
		w.kernel.Decide(kernelpeer.NoResync)
		p.sendStateAs(uint8(state.PausedSyncT))
		p.sendUUIDs(0)
		p.sendState()
		p.dev.c.markRulesDue()
	}
	if p.conn.tradesOffers() {
		end()
		return
	}
	w.offer.Replied = true
	p.sendBitmap(end)
}

// hearOfferOrReply handles a complete bitmap in a cluster. It is either the answer to our offer of a resync, or an
// offer of the peer's.
func (p *PeerDevice) hearOfferOrReply() {
	w := p.exchange()
	p.metNewDisk = p.dev.isDayZero(p.dev.gens.Current())
	means := w.offer.HearBitmap(p.repl, state.Repl(p.peerRepl), p.conn.tradesOffers())
	if means == cluster.Accepted {
		p.startSource()
	} else if means == cluster.Offered && p.conn.decidesResyncsItself() {
		w.kernel.Resync = kernelpeer.FromPeer
	}
	p.dev.c.markRulesDue()
}

// forgetIfEqual clears the bits and the bitmap UUID toward a peer that has our data. Differences that a
// verify has found stay marked. If the peer only seems equal because our stamp counts a write that our disk has
// failed, we need a resync instead.
func (p *PeerDevice) forgetIfEqual() {
	if p.slot < 0 || !p.dev.attached() || p.weight() == 0 && p.gen().Bitmap == 0 {
		p.dirtyInSameGeneration, p.exchange().resyncServed = false, false
		return
	}
	w := p.exchange()
	if p.repl != state.Established || w.offer.Received || p.recv.active || p.ov.HasMarked() {
		return
	}
	if state.Repl(p.peerRepl) == state.Ahead {
		// The peer reports writes that it keeps from us, and its status report may be older than those reports. Our
		// bits alone say what the next resync copies, because it begins without an exchange of bitmaps (rule
		// ResyncOffers).
		return
	}
	mine, theirs := p.ourReport(), p.peerReport()
	if mine.HasTwoWriters() && (p.mayLackWrite() || p.dev.c.anyUnreachable(mine.Writers)) {
		// The bits may stem from a Primary that we or the peer have lost, perhaps unnoticed. Positions cannot
		// show that, because each node has counted the writes of the two Primaries in an order of its own.
		return
	}
	equal := peerreport.MayClearBits(&mine, &theirs, min(p.lastMarkedAt, mine.Stamp.At))
	if p.conn.decidesResyncsItself() {
		evaluated := theirs
		evaluated.Disk = p.disk
		marks := kernelpeer.Marks{InSameGeneration: p.dirtyInSameGeneration && p.weight() > 0, Last: p.lastMarkedAt, Pending: p.dev.cluster.pendingPeerAcks != 0}
		equal = w.kernel.MayClearBits(&mine, &evaluated, marks)
	}
	if equal && p.dev.cluster.mayHaveFailedWrite&p.conn.node() != 0 {
		// A peer that keeps its bits too may have failed a write itself. Only one of the two disks gives way then.
		if p.disk == state.UpToDate && (!theirs.Is(peerreport.Dirty) || p.dev.c.cfg.NodeID > p.conn.peer) {
			p.dev.admitFailedWrite()
		}
		return
	}
	if equal {
		p.reportRemainingExtents()
		p.forgetBits()
		p.dev.c.markRulesDue()
	}
}

// This part ends a resync in a cluster, where a third node may write to both disks meanwhile.

// serves reports whether the resync from the peer can still end with equal disks.
func (p *PeerDevice) serves() bool {
	mine, theirs := p.ourReport(), p.peerReport()
	relation, ok := p.relation()
	return ok && (relation == uuid9.Older || relation == uuid9.Same || theirs.Is(peerreport.Follows)) && p.disk == state.UpToDate &&
		!theirs.Says(peerreport.SinglePass) && peerreport.CanMakeEqual(&theirs, &mine) && p.dev.cluster.writers == p.dev.leaders()
}

// caughtUp reports whether our disk has all data that the source has, and gets all writes that the source
// gets.
func (p *PeerDevice) caughtUp() bool {
	d, w := p.dev, p.exchange()
	if p.repl != state.SyncTarget || p.hasBlocksLeft() || p.awaitsEnd9() {
		return false
	}
	if !p.serves() {
		return p.servesAsUnstableSource() // No node writes to our disk, so there is nothing else to wait for.
	}
	if !p.sourceReportedMissedWrites() || d.awaitsPeerAckOfEarlyWrite() {
		return false
	}
	// Each Primary must send us its writes, and be in the source's generation. We must also have got the writes that
	// the source's data already contained.
	source := p.peerReport()
	for q := range d.members() {
		leader := q.peerReport()
		switch {
		case !q.leads():
		case !leader.Is(peerreport.Feeds) || !uuid.Same(leader.Shown, source.Gen):
			return false
		case q == p:
		case p.sourceHasTwoWriters():
			// Two Primaries that have been apart keep different lines until one of them is demoted.
			goesWithSource := leader.Stamp.Line == source.Stamp.Line || leader.Writers == source.Writers && d.recorded()
			if !goesWithSource || p.awaitsFlush(q) {
				return false
			}
		case !p.leads() && w.hasReport && (leader.Stamp.Line != source.Stamp.Line || leader.Stamp.At < min(w.needs, source.Stamp.At)):
			return false
		}
	}
	return !d.cluster.leads || d.gens.MayExpose(source.Gen) && !d.gens.IsBeginning() && !d.cluster.awaitsFollowers
}

// noteSourcePosition notes that our disk may have the content of all writes that the source has counted so far. The
// resync does not end before our own stamp counts them too.
func (p *PeerDevice) noteSourcePosition() {
	if p.dev.c.isCluster() {
		p.exchange().needs = p.exchange().heard.Stamp.At
	}
}

// noteEarlyWrites flags the writes that wait for a P_PEER_ACK as early, which means that the data which a resync gives
// us may not contain them. It is called when their Primary announces other data, after an attach, an invalidate or a
// failed write, and when a resync begins while there are two Primaries.
//
// Normally a write clears its bits when its P_PEER_ACK says that our source has it too. An early write does not,
// because that is right only if our disk has done all writes since (invariant DirtyBits). After a failed write a resync
// also waits until its source knows who has that write.
func (d *Device) noteEarlyWrites() {
	for w := range d.pendingWrites(nil) {
		w.early = true
	}
}

// awaitsPeerAckOfEarlyWrite reports whether a write that noteEarlyWrites has flagged still waits for the P_PEER_ACK
// that says which nodes have it. If our resync source lacks that write, the resync has to undo it.
func (d *Device) awaitsPeerAckOfEarlyWrite() bool {
	for w := range d.pendingWrites(nil) {
		if w.early {
			return true
		}
	}
	return false
}

// endResyncIfCaughtUp ends a resync as target when nothing is left. It makes the synchronised data stable first, and
// only then makes our disk UpToDate.
func (p *PeerDevice) endResyncIfCaughtUp() {
	d, s := p.dev, p.rs
	p.askFlush()
	if s.HasBlocksLeft(p.weight()) {
		s.MoreLeft()
	}
	if !s.MayFinish() || !p.caughtUp() {
		return
	}
	s.BeginFinishing()
	moves, got := p.replChanges, s.Written()
	d.store.WriteBitmap(nil)
	d.store.FlushData(func(ok bool) {
		s.EndFinishing()
		if ok && p.replChanges == moves && s.Written() == got && p.caughtUp() {
			p.finishTargetInCluster()
		}
		d.c.markRulesDue()
	})
}

// finishTargetInCluster ends a resync as target. A disk that has all data of its source takes the source's
// state. After a single pass it lacks the latest writes, so it stays Inconsistent in its old generation.
func (p *PeerDevice) finishTargetInCluster() {
	d, w := p.dev, p.exchange()
	p.reportAsTarget()
	w.resyncFailed = p.rs.Failed() > 0
	w.unstableSource.passed = w.heard.Says(peerreport.SinglePass)
	isEqual, disk := !w.resyncFailed && !w.unstableSource.passed, p.disk
	if isEqual {
		p.inherit()
		d.cluster.holdoffEnds = d.c.now + resyncHoldoff
	}
	d.c.request("resync finished", func(s *resource.State) {
		p.of(s).Move(state.Established)
		if isEqual {
			d.of(s).Move(disk)
		}
	})
	d.c.runHandler("after-resync-target", d, p)
}

// resyncHoldoff is the minimum time between the end of a resync and the start of one that repairs a failed write, in
// ns.
const resyncHoldoff = 1e9

// delayResync puts off the resync of a disk that has failed a write just after its last resync. A resync by
// checksums, or a thin resync, may succeed without writing the block. The write may then be repeated and fail
// again, and resyncs and failed writes would alternate without a pause.
func (d *Device) delayResync() {
	c, cs := d.c, &d.cluster
	if cs.delaysResync || c.now >= cs.holdoffEnds {
		return
	}
	cs.delaysResync = true
	c.whenOrAt(cs.holdoffEnds, func() bool { return false }, func() {
		cs.delaysResync = false
		c.markRulesDue()
	})
}

// inherit gives our disk the source's generations, and the stamp that goes with its data.
func (p *PeerDevice) inherit() {
	d, cs := p.dev, &p.dev.cluster
	if d.isDayZero(d.gens.Current()) && !d.isDayZero(p.exchange().peerUUIDs.Current) {
		p.markForUnmetDisks()
	}
	p.suspectThirdNodes()
	t := d.generations()
	t.Inherit(p.exchange().peerUUIDs)
	d.setGenerations(t)
	cs.knownCurrent, cs.partialGeneration = p.disk == state.UpToDate, 0
	if !cs.leads {
		d.setStamp(p.peerReport().Stamp)
		if !p.conn.sendsReports() {
			d.restamp(peerreport.Counted)
		}
	}
	for q := range d.members() {
		if q.leads() && !cs.leads {
			cs.follows = true
			if !p.sourceHasTwoWriters() { // A Primary without a disk does not count the other Primary's writes.
				d.setStamp(q.peerReport().Stamp)
			}
		}
		q.exchange().kernel.AfterResync(q == p)
	}
	if cs.follows || d.recorded() && d.isCurrent(d.gens.Current()) || p.exchange().resolvedRelation == uuid9.Older {
		d.c.expireDiscards()
	}
	d.setCacheTrusted(!p.cacheIsSuspect)
	d.invalidateAnswers()
	for _, q := range d.peerDevices() {
		if q != nil {
			q.lastMarkedAt = cs.stamp.At
		}
	}
}

// askFlush sends P_FLUSH_REQUESTS to each Primary that is not our source. The Primary forwards the request to our
// source, which answers when it has told us of all that Primary's writes which we did not get. The Primary sends us its
// later writes itself, because it has heard before the request that our disk is Inconsistent.
//
// With two Primaries we ask only when both send us their writes. Until then a write of one Primary must clear no bit,
// because the other may have written that block again without us. We ask once more when no block is left.
func (p *PeerDevice) askFlush() {
	for q := range p.dev.members() {
		f, m := &q.exchange().flush, &p.dev.c.cluster
		if !p.rs.IsActive() || q == p || !q.leads() || !p.awaitsFlush(q) || p.sourceHasTwoWriters() && !p.dev.isFedByAllPrimaries() {
			continue
		}
		if again := f.isFor(p); !again || f.acked && !p.hasBlocksLeft() {
			m.flushes++
			if !again && p.sourceHasTwoWriters() {
				p.dev.noteEarlyWrites()
			}
			*f = flushAsked{seq: m.flushes, source: p, moves: p.replChanges, written: p.rs.Written(), again: again}
			q.sendState()
			q.conn.send(wire.Data).Packet = wire.Packet{Code: wire.PFlushRequests, FlushSeq: m.flushes}
		}
	}
}

// isFedByAllPrimaries reports whether each connected Primary has said that it sends us its writes.
func (d *Device) isFedByAllPrimaries() bool {
	return !d.anyMember(func(q *PeerDevice) bool {
		leader := q.peerReport()
		return q.leads() && !leader.Is(peerreport.Feeds)
	})
}

// noteIfThrough makes the cluster's rules due when the target of a resync has no block left to request.
func (p *PeerDevice) noteIfThrough() {
	if !p.rs.IsActive() || p.repl != state.SyncTarget || p.hasBlocksLeft() {
		p.rs.MoreLeft()
	} else if p.rs.NothingLeft() {
		p.dev.c.markRulesDue()
	}
}

// sourceReportedMissedWrites reports whether our resync source has told us of every write of a third node that reached
// the source but not us, and has itself every such write that reached us. The resync cannot end earlier.
func (p *PeerDevice) sourceReportedMissedWrites() bool {
	w := p.exchange()
	for q := range p.dev.members() {
		switch f := &q.exchange().flush; {
		case q == p || !q.leads():
		case p.sourceHasTwoWriters():
			if !f.isFor(p) || !f.acked && !f.again {
				return false
			}
		case p.leads():
		// The source must know who has the Primary's writes, up to the point from which we get them ourselves, and up
		// to the last one that reached us and not the source.
		case w.hasReport && !w.heard.HasTracked(max(q.exchange().fedFrom, min(w.missed, q.peerReport().Stamp.At))) || p.awaitsFlush(q):
			return false
		}
	}
	return true
}

// sourceHasTwoWriters reports whether two Primaries write to our resync source, the source is urbd, and we are neither
// of the Primaries.
func (p *PeerDevice) sourceHasTwoWriters() bool {
	return p.conn.sendsReports() && p.exchange().heard.HasTwoWriters() && !p.dev.cluster.leads
}

// awaitsFlush reports whether our resync from p still needs the answer to a P_FLUSH_REQUESTS to leader. The
// answer says that all nodes have been told who has the leader's earlier writes. It is needed where stamps
// cannot show that: beside a kernel, and beside two Primaries.
//
// Beside two Primaries the answer also says that we have the writes which the source's data contained. So it
// counts only if the resync has written nothing since we asked.
func (p *PeerDevice) awaitsFlush(leader *PeerDevice) bool {
	f := leader.exchange().flush
	if p.sourceHasTwoWriters() {
		return !(f.isFor(p) && f.acked && f.written == p.rs.Written())
	}
	return p.flushReplacesStamps(leader) && !(f.isFor(p) && f.acked)
}

// flushReplacesStamps reports whether our resync from p relies on P_FLUSH_REQUESTS because p or the leader is a kernel.
// A kernel cannot be asked below protocol level 123.
func (p *PeerDevice) flushReplacesStamps(leader *PeerDevice) bool {
	return !(p.conn.sendsReports() && leader.conn.sendsReports()) && !p.leads() &&
		p.conn.knowsFlushRequests() && leader.conn.knowsFlushRequests()
}

// sourceMayLagUnseen reports whether a write may still be on its way to our source, and no stamp would show that. A
// block that we asked for now could be older than that write.
func (p *PeerDevice) sourceMayLagUnseen() bool {
	return p.dev.anyMember(func(q *PeerDevice) bool {
		return q != p && p.flushReplacesStamps(q) && q.leads() && p.serves() && !p.sourceHasTwoWriters() && p.awaitsFlush(q)
	})
}

// askFlushAgain forgets the answer to a P_FLUSH_REQUESTS that replaces stamps. p is the Primary, and one of its later
// writes is missing from our disk or from that of our source.
func (p *PeerDevice) askFlushAgain() {
	if f := &p.exchange().flush; f.source != nil && f.source.flushReplacesStamps(p) {
		*f = flushAsked{}
		p.dev.c.markRulesDue()
	}
}

// This part applies the option resync-without-replication, under which a Primary keeps its writes from the target. A
// target does not end a resync before it hears that it gets the writes again (peerreport.Feeds).

// beginWithholding is called when a resync begins with us as its source. It starts to withhold writes if the
// target allows that and much is left to do.
func (p *PeerDevice) beginWithholding() {
	if p.dev.cluster.leads && p.conn.sendsReports() && p.mayWithhold() && p.conn.net.CsumsAlg == "" && p.traffic.Serving() == 0 {
		p.rs.BeginWithholding(p.weight())
	}
}

// mayWithhold reports whether the target allows that, and no other node writes.
func (p *PeerDevice) mayWithhold() bool {
	return p.dev.cluster.writers == 0 && p.exchange().heard.Is(peerreport.AllowsWithholding)
}

// withholding reports whether we keep the applications' writes from the peer.
func (p *PeerDevice) withholding() bool {
	return p.rs.IsWithholding() && (p.repl == state.SyncSource || p.repl == state.PausedSyncS)
}

// reviewWithholding ends the withholding when it no longer helps or is no longer allowed.
func (p *PeerDevice) reviewWithholding() {
	if p.rs.IsWithholding() && p.rs.ReviewWithholding(p.weight(), p.mayWithhold()) {
		p.dev.c.markRulesDue()
	}
}

// allowsWithholding reports whether we allow the peer to withhold its applications' writes from us while it is our
// resync source (resync-without-replication).
func (p *PeerDevice) allowsWithholding() bool {
	return p.conf.ResyncWithoutReplication && p.dev.disk < state.UpToDate && !p.dev.c.inUse() && !(p.repl.Syncing() && p.rs.IsThrough())
}
