package replication

import (
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file adapts a peer that runs kernel DRBD, here called a kernel, to the rules of a cluster. Those rules need each
// node's status report and stamp, the version of its data within a generation, and a kernel sends neither. It also
// decides on resyncs by itself, at certain moments, and expects its peer to reach the same result. So we mirror each of
// its decisions in peerExchange.kernel, and send it the packets that another kernel would.
//
// Package kernelpeer decides what the kernel's packets mean and what it has to be told. This file compares the
// generations and sends the packets. A dagtag is the position of a write in the stream of a Primary's writes.

// decideAsKernel compares the generations that both nodes have announced, as the kernel peer does, and notes
// the direction of the resync.
func (p *PeerDevice) decideAsKernel(role state.Role) {
	w := p.exchange()
	disk, err := p.peerDiskOf(w.claimedDisk.To84())
	if _, ok := p.relation(); !ok || err != nil || p.repl > state.Established {
		return
	}
	switch p.handshakeOutcome(disk, role).Action {
	case uuid.BecomeSource:
		w.kernel.Decide(kernelpeer.ToPeer)
	case uuid.BecomeTarget:
		w.kernel.Decide(kernelpeer.FromPeer)
	}
	p.suspectOnConnect()
}

// followKernelState follows a P_STATE of a kernel peer. meets is true for the first state of a connection. before and
// was are the peer's disk state and replication state from its previous P_STATE.
func (p *PeerDevice) followKernelState(meets bool, before state.Disk, was state.Repl, role state.Role) {
	d, w := p.dev, p.exchange()
	does := w.kernel.HearState(kernelpeer.StateNews{First: meets, Role: role, Disk: w.claimedDisk, DiskBefore: before,
		Repl: state.Repl(p.peerRepl), ReplBefore: was, OurDisk: d.disk, OurRepl: p.repl})
	if meets || min(before, w.claimedDisk) <= state.Inconsistent {
		p.noteKernelJoins()
	}
	if does.Attaches && d.attached() {
		p.buildUUIDs110(0)
	}
	if does.Compares {
		p.decideAsKernel(role)
	}
	if does.AwaitsBitmap {
		w.kernel.Decide(kernelpeer.ToPeer)
	}
	if before == state.Inconsistent && w.claimedDisk > before {
		p.reviewSuspicionAt(w.kernel.AwaitConfirmationAgain(d.c.now))
	}
	if w.claimedDisk == state.Inconsistent && before != w.claimedDisk && !uuid.Same(p.peerReport().Gen, d.gens.Current()) {
		p.dirtyInSameGeneration = false // The disk gets our generation from some source, and all that it lacks with it.
	}
}

// hearKernel follows a P_UUIDS110 of a kernel peer.
func (p *PeerDevice) hearKernel(u *wire.UUIDs110) {
	d, w := p.dev, p.exchange()
	says := kernelpeer.Announcement{Flags: u.Flags, NodeMask: nodes.Set(u.NodeMask)}
	w.heard.Writers = says.Writers()
	// A Primary that attaches a disk names that disk's generation, which its applications need not see.
	attaches := p.established() && p.conn.role == state.Primary && w.claimedDisk < state.Inconsistent && !says.BeginsGeneration()
	if says.NamesShown() && !attaches || w.heard.Shown == 0 {
		p.kernelShows(u.Current, says.BeginsGeneration(), says.NodeMask)
	}
	if !p.established() || !d.attached() {
		return
	}
	w.kernel.HearBits(u)
	how := says.Comparison(d.stable() && p.repl == state.Established)
	if how == kernelpeer.AnswerFirst {
		p.sendUUIDs(kernelpeer.FlagResync)
	}
	if how == kernelpeer.ByDisks || how != kernelpeer.NoComparison && !uuid.Same(w.sentUUIDs.Current, w.peerUUIDs.Current) {
		p.decideAsKernel(p.conn.role)
	}
}

// kernelShows notes the generation that the kernel peer's applications see. If the peer has just begun that
// generation as Primary and we get its writes, or use its disk for want of our own, we move on to the generation too.
func (p *PeerDevice) kernelShows(gen uint64, begun bool, weak nodes.Set) {
	d, w := p.dev, p.exchange()
	w.heard.Shown = gen
	goesAlong := weak&d.c.self() == 0 || d.disk == state.Diskless && p.disk == state.UpToDate
	if begun && p.conn.role == state.Primary && (d.cluster.follows || d.cluster.leads) && goesAlong && !uuid.Same(gen, d.shownOrOwn()) {
		p.followGeneration(gen, w.claimedDisk == state.UpToDate)
		d.syncHeld(func(bool) {}) // The kernel does not wait for our superblock, so our answers must.
	}
}

// followDiskless updates the generation that we assume for a diskless kernel. Such a node moves on to the generation of
// its UpToDate peers without saying so, even at a promotion. As one of two Primaries it does not announce a generation
// that the other one begins either. While our disk is a resync target, we go by our source.
func (p *PeerDevice) followDiskless() {
	d, w := p.dev, p.exchange()
	if !p.conn.decidesResyncsItself() || w.claimedDisk > state.Failed {
		return
	}
	was, isPrimary := w.heard.Shown, p.conn.role == state.Primary
	isUnknown := was == 0 || uuid.Same(was, uuid.JustCreated)
	switch from := d.source(); {
	case d.disk == state.UpToDate:
		if (!isPrimary || d.cluster.leads || d.cluster.follows) && (isUnknown || d.ancestry().DescendsFrom(was)) {
			w.heard.Shown = d.gens.Current()
		}
	case isPrimary && from != nil && from.repl.Syncing():
		source := from.peerReport()
		if source.Is(peerreport.Follows) && source.Writers&p.conn.node() != 0 && (isUnknown || from.exchange().peerUUIDs.DescendsFrom(was)) {
			w.heard.Shown = source.Gen
		}
	}
}

// reportLostPrimaries tells each kernel peer how far we got in the writes of a Primary that we have lost, and compares
// that with the kernel's own report. The node that got further resyncs the other.
func (c *Core) reportLostPrimaries() {
	for _, n := range c.connections() {
		if n == nil || !n.decidesResyncsItself() || !n.usable() || !n.link.joined {
			continue
		}
		l := &n.link
		l.lostToReport.Each(func(id int) {
			if w := c.connOf(uint8(id)); w != nil {
				n.send(wire.Data).Packet = wire.Packet{Code: wire.PPeerDagtag, NodeID: uint32(id), Dagtag: w.got.dagtag}
			}
		})
		l.lostToReport = 0
		if w := c.connOf(l.reportedLost); l.reportedLostDagtag != 0 && w != nil && !w.link.joined {
			n.eachPeerDevice(func(p *PeerDevice) { p.reconcile(w.got.dagtag, l.reportedLostDagtag) })
			l.reportedLostDagtag = 0
		}
	}
}

// noteLostWriter9 handles the end of a connection over which writes may have arrived. It marks the writes that have
// had no P_PEER_ACK, and notes that the other peers are to be told of the loss.
func (n *Connection) noteLostWriter9() {
	wrote := false
	n.eachPeerDevice(func(p *PeerDevice) { wrote = wrote || p.dev.cluster.writers&n.node() != 0 && p.dev.attached() })
	n.lostWriter()
	for _, o := range n.c.connections() {
		if o != nil && o != n && wrote && o.link.joined {
			o.link.lostToReport |= n.node()
		}
	}
}

// onPeerDagtag handles a kernel's report of how far it got in the writes of a node that it has lost. We drop
// the report if that node still answers our ping.
func (c *Core) onPeerDagtag(n *Connection, _ *PeerDevice, ev *Event) error {
	w := c.connOf(uint8(ev.Packet.NodeID))
	if w == nil || !n.link.joined {
		return nil
	}
	n.link.reportedLost, n.link.reportedLostDagtag = w.peer, ev.Packet.Dagtag
	if w.usable() && w.link.joined {
		w.afterPing(func() { n.link.reportedLostDagtag = 0 })
	}
	return nil
}

// reconcile compares how far we and a kernel peer of our generation got in the writes of a Primary that both have lost.
func (p *PeerDevice) reconcile(ourDagtag, itsDagtag uint64) {
	d, w := p.dev, p.exchange()
	if p.repl != state.Established || min(d.disk, w.claimedDisk) < state.Consistent || w.peerUUIDs == nil || !uuid.Same(w.peerUUIDs.Current, d.gens.Current()) {
		return
	}
	equal := w.kernel.Reconcile(ourDagtag, itsDagtag)
	if equal && d.leaders() == 0 { // The dagtags say nothing of the writes of a second Primary.
		p.dirtyInSameGeneration = false
	}
	d.c.markRulesDue()
}

// mayHaveUndone reports whether the peer is a kernel that got the write over an earlier connection. A resync within our
// generation may have overwritten it since, and no stamp would show that.
func (p *PeerDevice) mayHaveUndone(r *Request) bool {
	return p.conn.decidesResyncsItself() && r.dagtag <= p.conn.dagtagAtLoss
}

// This part has what we ask of kernel nodes, and what we tell them.

// tellKernel sends a kernel peer what has changed. A kernel assumes that what it hears is on stable storage,
// so nothing is sent before that is true.
func (p *PeerDevice) tellKernel() {
	d, w := p.dev, p.exchange()
	if !d.stateIsOnDisk() || d.disk == state.Attaching || d.disk == state.Negotiating {
		return
	}
	if d.attached() && (p.ancestryHasChanged() || p.stabilityHasChanged() || p.bitsHaveChanged()) {
		p.sendUUIDs(0)
	}
	if kernelpeer.StateIsNews(w.word, p.word(uint8(p.repl))) {
		p.sendState()
	}
	gotStable := w.kernel.NoteStability(d.stable() && d.disk >= state.Outdated)
	if gotStable && d.c.role != state.Primary && p.repl == state.Established {
		p.sendUUIDs(kernelpeer.FlagGotStable)
	}
}

// leadsAsKernel reports whether the peer is a leader that runs kernel DRBD.
func (p *PeerDevice) leadsAsKernel() bool { return p.conn.decidesResyncsItself() && p.leads() }

// stable reports whether no other node changes our data. This is DRBD's meaning of the word, and has nothing
// to do with stable storage.
func (d *Device) stable() bool { return d.c.role == state.Primary || d.cluster.writers == 0 }

// stabilityHasChanged reports whether the result of stable differs from what we last told the peer.
func (p *PeerDevice) stabilityHasChanged() bool {
	return p.dev.stable() != (p.exchange().sentUUIDs.Flags&wire.UUIDFlagStable != 0)
}

// bitsHaveChanged reports whether a kernel with a consistent disk has yet to hear that we have bits toward it, or that they
// are gone. A resync between us says that by itself.
func (p *PeerDevice) bitsHaveChanged() bool {
	isAtRest := p.isConsistentKernel() && p.repl == state.Established && p.dev.disk > state.Inconsistent
	return isAtRest && p.exchange().kernel.BitsAreNews(p.announced(0).DirtyBits > 0)
}

// weak returns the nodes that do not get our writes. DRBD calls them weak nodes.
func (d *Device) weak() nodes.Set {
	var set nodes.Set
	if d.disk == state.UpToDate {
		set = d.c.self()
	}
	for p := range d.members() {
		if p.wantsData() {
			set |= p.conn.node()
		}
	}
	return ^set
}

// clusterFlags fills in the parts of a P_UUIDS110 that concern a cluster.
func (p *PeerDevice) clusterFlags(u *wire.UUIDs110) {
	d := p.dev
	willCompare := !p.established() || d.disk == state.Negotiating || p.exchange().claimedDisk == state.Negotiating
	// The followers of a Primary drop their bits toward each other, so a disk that may differ must not begin to follow.
	mayDiffer := p.conn.decidesResyncsItself() && p.gen().Bitmap == 0 && !p.ov.HasMarked()
	isSuspect := p.dirtyInSameGeneration || mayDiffer && !d.cluster.follows
	kernelpeer.Sender{Stable: d.stable(), Writers: d.cluster.writers, Weak: d.weak(),
		BitsCount: willCompare && isSuspect && p.weight() > 0,
		InUse:     d.cluster.leads || d.cluster.follows, Synchronous: p.conn.net.Protocol == ProtocolC}.Describe(u)
	if u.Flags&wire.UUIDFlagInconsistent != 0 && p.conn.decidesResyncsItself() {
		u.Flags &^= wire.UUIDFlagCrashedPrimary // Under protocol A and B a kernel would choose our disk as the source.
	}
	if p.established() {
		p.exchange().kernel.TellBits(u)
	}
	if d.c.resuming && !p.established() && p.conn.decidesResyncsItself() {
		// We compare as Primary, but our first P_STATE says Secondary. This flag leads the kernel to our result.
		u.Flags = u.Flags&^wire.UUIDFlagReconnect | wire.UUIDFlagPrimaryLostQuorum
	}
}

// confirmDiskIsCurrent runs on a resuming Primary whose disk a fencing policy keeps Consistent. A kernel with an
// UpToDate disk would overwrite ours. But if the kernel's disk has our generation and no writer, nobody has gone on
// without us, as in verdictWithoutPrimary. The result is true if this call has shown our disk to be current.
func (p *PeerDevice) confirmDiskIsCurrent() bool {
	d, w := p.dev, p.exchange()
	if !d.c.resuming || !p.conn.decidesResyncsItself() || d.disk != state.Consistent || d.cluster.knownCurrent || w.peerUUIDs == nil {
		return false
	}
	disk, _ := state.DiskFrom84(w.connectState.Disk())
	isAtRest := state.Role(w.connectState.Role()) == state.Secondary && w.heard.Writers&^d.c.self() == 0
	d.cluster.knownCurrent = disk == state.UpToDate && isAtRest && uuid.Same(w.peerUUIDs.Current, d.gens.Current())
	d.c.markRulesDue()
	return d.cluster.knownCurrent
}

// awaitsKernel reports whether a kernel peer is about to resync our disk.
func (d *Device) awaitsKernel() bool {
	return d.anyMember(func(p *PeerDevice) bool {
		w := p.exchange()
		return w.kernel.WillSyncUs() && w.claimedDisk > state.Outdated && (d.leaders() == 0 || p.leads() || d.directLeader() == nil)
	})
}

// askKernel makes a kernel peer compare generations again, if it has data that we lack and has not decided on
// a resync by itself.
func (p *PeerDevice) askKernel() {
	if w := p.exchange(); p.conn.decidesResyncsItself() && w.kernel.Resync != kernelpeer.FromPeer {
		w.kernel.Decide(kernelpeer.FromPeer)
		p.sendState()
		p.sendUUIDs(kernelpeer.FlagsAsk)
	}
}

// giveUpOffer drops the decision to resync a kernel of our generation if our disk has become Inconsistent since, as a
// Primary's does after an attach. Each node would otherwise wait for the other's bitmap.
func (p *PeerDevice) giveUpOffer() {
	d, w := p.dev, p.exchange()
	isNeededAsSource := d.disk == state.Inconsistent && d.source() == nil && w.claimedDisk == state.UpToDate
	if w.kernel.Resync == kernelpeer.ToPeer && isNeededAsSource && uuid.Same(p.peerReport().Gen, d.gens.Current()) {
		w.kernel.Decide(kernelpeer.NoResync)
	}
}

// forceKernels announces a forced promotion to the kernel peers. They compare generations when they hear of
// it, and become our resync targets.
func (d *Device) forceKernels() {
	for p := range d.members() {
		if w := p.exchange(); p.conn.decidesResyncsItself() && w.claimedDisk >= state.Inconsistent {
			w.kernel.Decide(kernelpeer.ToPeer)
			p.sendUUIDs(kernelpeer.ForcedFlags(w.claimedDisk, d.c.role))
			p.sendState()
		}
	}
}

// pingKernels pings each kernel peer, and marks it as pending until it has answered.
func (d *Device) pingKernels() {
	for p := range d.members() {
		if w := p.exchange(); p.conn.decidesResyncsItself() {
			w.pinged = true
			p.conn.afterPing(func() {
				w.pinged = false
				d.c.markRulesDue()
			})
		}
	}
}

// tellInSync is called when a resync block is acknowledged, because the block may have been the last one of
// its extent. A kernel keeps its bits toward third nodes for an extent until the source says which nodes have
// the same data there. A kernel source says so when its target reports the extent.
func (p *PeerDevice) tellInSync(at unit.Sector) {
	if p.dev.c.isCluster() && p.repl.Syncing() && at < p.dev.size {
		p.tellExtent(unit.ExtentOf(at))
	}
}

// tellKernelTargets is called when a resync from this peer writes a block. It reports that block to each kernel that
// has our bitmap already, because a target asks only for the blocks that it knows of. A kernel does not decline an
// offer when our disk ceases to be UpToDate, so the offer may outlast this resync. Mirrors the end of recv_resync_read.
func (p *PeerDevice) tellKernelTargets(r *peerReq) {
	for q := range p.dev.members() {
		if q != p && q.conn.decidesResyncsItself() && q.conn.usable() && q.repl.IsSource() {
			k := &q.sendOn(wire.Data, wire.POutOfSync).Packet
			k.Sector, k.Size = r.sector, r.bytes
		}
	}
}

// maxReportedExtents limits how many extents we report at once after a resync. A bit that stays set only costs one
// more block in the next resync.
const maxReportedExtents = 16

// reportRemainingExtents clears the extents that are still marked after a resync from us, and reports them to the
// kernel nodes. The caller knows that the target has all data. Bits can be left because the end of a resync may
// overtake its last acks.
func (p *PeerDevice) reportRemainingExtents() {
	s, w := p.dev.store, p.exchange()
	for i, at := 0, unit.Bit(0); w.resyncServed && i < maxReportedExtents && p.weight() > 0; i++ {
		at = p.marks().NextSet(at)
		e := unit.ExtentOf(at.Sector())
		s.Unmark(p.slot, at, min(unit.BitOf((e+1).Sector()), s.Bits()))
		p.tellExtent(e)
	}
	w.resyncServed = false
}

// tellExtent sends P_PEERS_IN_SYNC to the kernel nodes concerned, if the peer has no dirty bit in the extent.
func (p *PeerDevice) tellExtent(e unit.Extent) {
	d, from := p.dev, e.Sector()
	n := min(unit.SectorsOf(unit.ExtentSize), d.size-from)
	if !p.clean(from, n) {
		return
	}
	same := p.conn.node()
	// We may vouch for third nodes only while no other node writes. Bits that our own writes cause arrive
	// after this packet, by P_PEER_ACK. Those of another Primary could arrive before it, and be cleared.
	vouch := !p.repl.IsTarget() && d.disk == state.UpToDate && (d.cluster.writers|d.leaders())&^d.c.self() == 0
	for q := range d.members() {
		if vouch && q.bitmapIsComplete() && q.clean(from, n) {
			same |= q.conn.node()
		}
	}
	for q := range d.members() {
		if same&q.conn.node() != 0 && q.conn.needsExtentReports() && q.conn.usable() {
			k := &q.sendOn(wire.Control, wire.PPeersInSync).Packet
			k.Sector, k.Size, k.Nodes = from, uint32(n.Bytes()), uint64(same)
		}
	}
}

// clean reports whether we keep a bitmap for the peer and it has no bit set in the range.
func (p *PeerDevice) clean(from, n unit.Sector) bool {
	first, end := unit.Outward(from, n)
	return p.slot >= 0 && p.dev.store.IsOpen() && p.marks().Count(first, end) == 0
}

// bitmapIsComplete reports whether our bitmap marks every block in which the peer's disk differs from ours.
func (p *PeerDevice) bitmapIsComplete() bool {
	if p.repl != state.Established {
		return p.repl == state.SyncSource || p.repl == state.PausedSyncS
	}
	kernel := &p.exchange().kernel
	mayDiffer := p.dirtyInSameGeneration || kernel.HasBits() || kernel.Resync != kernelpeer.NoResync
	return p.disk == state.UpToDate && !mayDiffer && uuid.Same(p.peerReport().Gen, p.dev.gens.Current())
}
