package replication

import (
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file builds our status report for a peer, and sends it when it has changed. It also provides the peer's status
// report, which for a kernel is put together from other packets.
//
// A status report (P_PEER_REPORT) describes a volume on one node: the state, generation and stamp of its disk, and the
// Primaries that write to it. The rules of a cluster decide everything from these reports. A report has a serial number
// that the peer echoes in its own, so a node can tell that the peer has seen it. "Kernel" means a peer that runs DRBD
// in the Linux kernel, which sends no reports.

// ourReport returns our present status report for the peer. Package peerreport explains its fields and flags.
func (p *PeerDevice) ourReport() peerreport.Report {
	d, w, cs := p.dev, p.exchange(), &p.dev.cluster
	s := peerreport.Report{Disk: d.disk, Gen: d.gens.Current(), Shown: d.gens.Exposed(), Size: d.size, Stamp: cs.stamp, TrackedUpTo: cs.stamp.At,
		Writers: cs.writers, Serial: w.serial, Echo: w.heard.Serial, Next: d.gens.Proposed(), Superseded: p.supersededGeneration()}
	if d.c.role != state.Primary {
		s.Next = d.proposedByLostPrimary()
	}
	if cs.yieldsToResize && p.isBeginningGeneration() {
		s.Echo = w.sent.Echo
	}
	if cs.leads {
		s.Writers |= d.c.self()
	}
	switch {
	case cs.pendingBeforeStamp > 0:
		s.TrackedUpTo = 0 // Older versions ignore HasUntrackedWrites, so they get the lowest position.
	case cs.pendingPeerAcks > 0:
		// We have not yet heard which other nodes have some of our writes. If TrackedUpTo equalled the stamp, a peer
		// would conclude that there are no such writes.
		s.TrackedUpTo = min(cs.knownUpTo, max(s.TrackedUpTo, 1)-1)
	}
	direct := d.directLeader()
	s.Flags = d.reportFlags(direct != nil) |
		peerreport.Feeds.If(cs.leads && p.wantsData() && !p.withholding()) |
		peerreport.Dirty.If(p.weight() > 0) |
		peerreport.AllowsWithholding.If(p.allowsWithholding()) |
		peerreport.Flushes.If(s.HasTwoWriters() && p.conn.sendsReports() && !d.anyMember((*PeerDevice).leadsAsKernel)) |
		peerreport.Declines.If(p.asOurSource(p == direct).Declined())
	s.Queued, s.Resync, s.Need, s.StoreFlags = p.queuedGeneration(), p.resyncFlags(), p.need, p.memory()
	return s
}

// reportFlags returns the flags of our status report that are the same for all peers. hasDirectLeader says that a peer
// is Primary with an UpToDate disk of its own.
func (d *Device) reportFlags(hasDirectLeader bool) peerreport.Flags {
	cs, good := &d.cluster, d.disk == state.UpToDate
	return peerreport.Primary.If(d.c.role == state.Primary) |
		peerreport.Leads.If(cs.leads) |
		peerreport.Follows.If(good && (cs.leads || cs.follows)) |
		peerreport.Direct.If(good && cs.leads || hasDirectLeader) |
		peerreport.KnownCurrent.If(cs.knownCurrent && d.disk > state.Outdated) |
		peerreport.Durable.If(d.stateIsOnDisk()) |
		peerreport.BeginsGeneration.If(d.gens.Stage() == generation.Asking) |
		peerreport.HasOnePeer.If(d.c.peersConfigured() == 1 && !d.knowsOfUnconfiguredDisk()) |
		peerreport.Returns.If(cs.leads && d.c.hasHandedOver) |
		peerreport.Settled.If(cs.currentVoter.IsNewest(d.shownOrOwn())) |
		peerreport.Relays.If(cs.currentVoter.relaying)
}

// asOurSource describes the peer as a possible source of a resync. isDirect says that it is the volume's directLeader.
func (p *PeerDevice) asOurSource(isDirect bool) cluster.Source {
	d, w := p.dev, p.exchange()
	s := cluster.Source{FailedBefore: w.resyncFailed, BackingOff: d.cluster.delaysResync, IsDirect: isDirect,
		Draining: d.cluster.writers != d.leaders(),
		Stale:    w.claimedDisk == state.UpToDate && p.disk == state.Outdated,
		Unproven: w.claimedDisk == state.UpToDate && p.disk == state.Consistent && d.disk == state.Inconsistent,
	}
	s.AheadOfPrimary = d.disk == state.UpToDate && d.cluster.writers != 0 && !d.cluster.follows && !d.cluster.leads
	if other := d.source(); other != nil && other != p {
		s.HasOther, s.OtherRunning, s.OtherLeads = true, other.repl.Syncing(), other.leads()
	}
	return s
}

// peerReport returns the peer's status report. If the peer has sent none, it is put together from its other packets.
func (p *PeerDevice) peerReport() peerreport.Report {
	w, n := p.exchange(), p.conn
	if w.hasReport {
		return w.heard
	}
	said := kernelpeer.Observed{Node: n.peer, Role: n.role, Disk: w.claimedDisk, Shown: w.heard.Shown, Writers: w.heard.Writers,
		Dagtag: n.got.dagtag, Size: p.dev.size, Serial: w.serial, IsSource: p.repl.IsTarget()}
	if w.peerUUIDs != nil {
		said.HasGen, said.Gen = true, w.peerUUIDs.Current
	}
	if n.sendsReports() { // The peer has yet to hear that the resource is a cluster.
		return said.BareReport()
	}
	if n.c.resuming {
		said.Writers &^= n.c.self() // A kernel names us because we show it the role Primary. We do not write yet.
	}
	if n.c.role == state.Primary {
		// A kernel does not repeat its list of writers when we take the place of one that is lost.
		said.Writers &= n.c.cluster.knownPrimaries | n.c.connectedNodes() | n.c.self()
	}
	return w.kernel.Report(&said)
}

// leads reports whether the peer is a leader: a Primary that has announced data, on its own disk or on a peer's.
func (p *PeerDevice) leads() bool {
	if p.conn.role != state.Primary {
		return false
	}
	s := p.peerReport()
	return s.Is(peerreport.Leads)
}

// isBeginningGeneration reports whether the peer is about to begin a generation.
func (p *PeerDevice) isBeginningGeneration() bool {
	return p.exchange().heard.Is(peerreport.BeginsGeneration)
}

// directLeader returns a peer that is Primary and has good data on its own disk, or nil.
func (d *Device) directLeader() *PeerDevice {
	for p := range d.members() {
		if p.exchange().claimedDisk == state.UpToDate && p.leads() {
			return p
		}
	}
	return nil
}

// isPastExposed reports whether the peer's disk has moved on from the generation that applications see here.
func (p *PeerDevice) isPastExposed() bool {
	d, said := p.dev, p.exchange().peerUUIDs
	return d.c.inUse() && said != nil && !d.hasAnsweredWrites(said.Current) && said.DescendsFrom(d.gens.Exposed())
}

// ancestry returns our generation and its ancestors.
func (d *Device) ancestry() *uuid9.Ancestry { return d.generations().Announce(0) }

// relation returns whether our generation is the same as the peer's, older, newer or forked. ok is false if either node
// has no disk.
func (p *PeerDevice) relation() (relation uuid9.Relation, ok bool) {
	d, w := p.dev, p.exchange()
	switch {
	case !d.attached() || w.peerUUIDs == nil || w.claimedDisk < state.Negotiating:
		return uuid9.Same, false
	case uuid.Same(d.gens.Current(), w.peerUUIDs.Current):
		return uuid9.Same, true
	case w.resolvedRelation == uuid9.Older && uuid.Same(w.losingGeneration, d.gens.Current()), w.resolvedRelation == uuid9.Newer && uuid.Same(w.losingGeneration, w.peerUUIDs.Current):
		return w.resolvedRelation, true
	}
	if !p.ancestryHasChanged() {
		return p.relationOf(&w.sentUUIDs), true
	}
	return p.relationOf(d.ancestry()), true
}

// relationOf is relation for the given ancestry of our generation.
func (p *PeerDevice) relationOf(ours *uuid9.Ancestry) uuid9.Relation {
	w := p.exchange()
	if !p.conn.sendsReports() {
		return ours.RelationTo(w.peerUUIDs)
	}
	return ours.RelationOfDisks(w.peerUUIDs, p.dev.disk, w.claimedDisk)
}

// stateIsOnDisk reports whether the generation and the state of our disk are on stable storage, so that an attach
// after a crash would find them.
func (d *Device) stateIsOnDisk() bool {
	return !d.store.IsOpen() || d.store.HasStoredState() && d.store.HasStoredGeneration(d.gens.Current())
}

// sendChanges sends our status report and state to the peer if they have changed. A new position of the stamp counts as
// a change only if progress is true.
func (p *PeerDevice) sendChanges(progress bool) {
	mine := p.ourReport()
	p.sendChangesOf(&mine, progress)
}

// sendChangesOf is sendChanges for a caller that has already built s, our present status report for the peer.
func (p *PeerDevice) sendChangesOf(s *peerreport.Report, progress bool) {
	d, w := p.dev, p.exchange()
	if p.conn.decidesResyncsItself() {
		p.tellKernel()
		return
	}
	was := w.sent
	if !progress {
		was.Stamp.At, was.TrackedUpTo = s.Stamp.At, s.TrackedUpTo
	}
	if *s == was && p.word(uint8(p.repl)) == w.word && (!d.attached() || !p.ancestryHasChanged()) {
		return
	}
	p.sendStateAs(uint8(p.repl))
}

// ancestryHasChanged reports whether our generations have changed since we last sent them to the peer. An urbd peer
// evaluates other disks by our ancestors, so for it the history counts too. The first two history entries show each new
// ancestor. The others are left out, because two peers could reorder them for each other without end.
func (p *PeerDevice) ancestryHasChanged() bool {
	told := &p.exchange().sentUUIDs
	if p.conn.sendsReports() && [2]uint64(told.History[:2]) != p.dev.gens.History() {
		return true
	}
	for _, q := range p.dev.peerDevices() {
		if q != nil && q.slot >= 0 && q.gen().Bitmap != told.Bitmaps[q.conn.peer] {
			return true
		}
	}
	return !uuid.Same(told.Current, p.dev.gens.Current())
}

// sendStatusReport sends what must precede each P_STATE to an urbd peer: our generations if they have changed, our vote
// report and our status report. The peer applies the generations and the status report together with the P_STATE.
func (p *PeerDevice) sendStatusReport() {
	if p.dev.attached() && p.ancestryHasChanged() {
		p.sendUUIDs(0)
	}
	p.sendVoteReport(wire.Data)
	w := p.exchange()
	w.sent = p.ourReport()
	p.sendOn(wire.Data, wire.PPeerReport).Packet.Bytes = w.sent.Encode()
}

// leaders returns the connected Primaries that have data. Their writes are meant for us.
func (d *Device) leaders() (set nodes.Set) {
	for p := range d.members() {
		if p.leads() {
			set |= p.conn.node()
		}
	}
	return set
}

// resyncFlags returns the resync flags of our status report toward the peer.
func (p *PeerDevice) resyncFlags() peerreport.ResyncFlags {
	return peerreport.KnowsFlags |
		peerreport.AcceptsUnstableSource.If(p.exchange().unstableSource.wanted) |
		peerreport.SinglePass.If(p.givesSinglePass()) |
		peerreport.Waits.If(p.needsItsData()) |
		peerreport.Rechecks.If(p.dev.cluster.rechecks) |
		peerreport.HasUntrackedWrites.If(p.dev.cluster.pendingBeforeStamp > 0) |
		peerreport.Hangs.If(p.dev.c.anyDiskHangs())
}
