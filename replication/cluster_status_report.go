package replication

import (
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/lineage"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file builds our status report for a peer, and sends it when it has changed. It also provides the peer's status
// report, which for a kernel is put together from other packets.

// ourReport returns our present status report for the peer. Package peerreport explains its fields and flags.
func (p *PeerDevice) ourStanding() standing.Standing {
	d, w, pl := p.dev, p.exchange(), &p.dev.place
	s := standing.Standing{Disk: d.disk, Gen: d.lineage.Current(), Shown: d.lineage.Exposed(), Size: d.size, Stamp: pl.stamp, Sure: pl.stamp.At,
		Writers: pl.writers, Serial: w.serial, Echo: w.heard.Serial, Next: d.lineage.Proposed(), Superseded: p.supersededGeneration()}
	if d.c.role != state.Primary {
		s.Next = d.proposedByLostPrimary()
	}
	if pl.yieldsToResize && p.isBeginningGeneration() {
		s.Echo = w.sent.Echo
	}
	if pl.leads {
		s.Writers |= d.c.self()
	}
	switch {
	case pl.pendingBeforeStamp > 0:
		s.Sure = 0 // Older versions ignore HasUntrackedWrites, so they get the lowest position.
	case pl.pendingPeerAcks > 0:
		// We have not yet heard which other nodes have some of our writes. If TrackedUpTo equalled the stamp, a peer
		// would conclude that there are no such writes.
		s.Sure = min(pl.knownUpTo, max(s.Sure, 1)-1)
	}
	direct := d.directLeader()
	s.Flags = d.standingFlags(direct != nil) |
		standing.Feeds.If(pl.leads && p.wantsData() && !p.withholding()) |
		standing.Dirty.If(p.weight() > 0) |
		standing.Patient.If(p.doesWithoutWrites()) |
		standing.Flushes.If(s.TwoWrite() && p.conn.sendsStandings() && !d.anyMember((*PeerDevice).leadsAsKernel)) |
		standing.Declines.If(p.asOurSource(p == direct).Declined())
	s.Queued, s.Resync, s.Need, s.Memory = p.queuedGeneration(), p.resyncFlags(), p.need, p.memory()
	return s
}

// reportFlags returns the flags of our status report that are the same for all peers. hasDirectLeader says that a peer
// is Primary with an UpToDate disk of its own.
func (d *Device) standingFlags(hasDirectLeader bool) standing.Flags {
	pl, good := &d.place, d.disk == state.UpToDate
	return standing.Primary.If(d.c.role == state.Primary) |
		standing.Leads.If(pl.leads) |
		standing.Follows.If(good && (pl.leads || pl.follows)) |
		standing.Direct.If(good && pl.leads || hasDirectLeader) |
		standing.Vouched.If(pl.knownCurrent && d.disk > state.Outdated) |
		standing.Firm.If(d.stateIsOnDisk()) |
		standing.Turns.If(d.lineage.Stage() == lineage.Asking) |
		standing.Lone.If(d.c.peersConfigured() == 1 && !d.knowsOfUnconfiguredDisk()) |
		standing.Returns.If(pl.leads && d.c.hasHandedOver) |
		standing.Settled.If(pl.informant.IsNewest(d.shownOrOwn())) |
		standing.Relays.If(pl.informant.relaying)
}

// asOurSource describes the peer as a possible source of a resync. isDirect says that it is the volume's directLeader.
func (p *PeerDevice) asOurSource(isDirect bool) cluster.Source {
	d, w := p.dev, p.exchange()
	s := cluster.Source{FailedBefore: w.resyncFailed, Resting: d.place.rests, IsDirect: isDirect,
		Draining: d.place.writers != d.leaders(),
		Stale:    w.claimedDisk == state.UpToDate && p.disk == state.Outdated,
		Unproven: w.claimedDisk == state.UpToDate && p.disk == state.Consistent && d.disk == state.Inconsistent,
	}
	s.AheadOfPrimary = d.disk == state.UpToDate && d.place.writers != 0 && !d.place.follows && !d.place.leads
	if other := d.source(); other != nil && other != p {
		s.HasOther, s.OtherRunning, s.OtherLeads = true, other.repl.Syncing(), other.leads()
	}
	return s
}

// peerStanding returns the peer's status report. If the peer has sent none, it is put together from its other packets.
func (p *PeerDevice) peerStanding() standing.Standing {
	w, n := p.exchange(), p.conn
	if w.hasStanding {
		return w.heard
	}
	said := kernelpeer.Said{Node: n.peer, Role: n.role, Disk: w.claimedDisk, Shown: w.heard.Shown, Writers: w.heard.Writers,
		Dagtag: n.got.dagtag, Size: p.dev.size, Serial: w.serial, IsSource: p.repl.IsTarget()}
	if w.said != nil {
		said.HasGen, said.Gen = true, w.said.Current
	}
	if n.sendsStandings() { // The peer has yet to hear that the resource is a cluster.
		return said.Bare()
	}
	if n.c.resuming {
		said.Writers &^= n.c.self() // A kernel names us because we show it the role Primary. We do not write yet.
	}
	if n.c.role == state.Primary {
		// A kernel does not repeat its list of writers when we take the place of one that is lost.
		said.Writers &= n.c.cluster.knownPrimaries | n.c.connectedNodes() | n.c.self()
	}
	return w.kernel.Standing(&said)
}

// leads reports whether the peer is a leader: a Primary that has announced data, on its own disk or on a peer's.
func (p *PeerDevice) leads() bool {
	if p.conn.role != state.Primary {
		return false
	}
	s := p.peerStanding()
	return s.Is(standing.Leads)
}

// isBeginningGeneration reports whether the peer is about to begin a generation.
func (p *PeerDevice) isBeginningGeneration() bool { return p.exchange().heard.Is(standing.Turns) }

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
	d, said := p.dev, p.exchange().said
	return d.c.inUse() && said != nil && !d.hasAnsweredWrites(said.Current) && said.Stems(d.lineage.Exposed())
}

// ancestry returns our generation and its ancestors.
func (d *Device) descent() *uuid9.Said { return d.generations().Say(0) }

// relation returns whether our generation is the same as the peer's, older, newer or forked. ok is false if either node
// has no disk.
func (p *PeerDevice) kin() (kin uuid9.Kin, ok bool) {
	d, w := p.dev, p.exchange()
	switch {
	case !d.attached() || w.said == nil || w.claimedDisk < state.Negotiating:
		return uuid9.Same, false
	case uuid.Same(d.lineage.Current(), w.said.Current):
		return uuid9.Same, true
	case w.ruledKin == uuid9.Older && uuid.Same(w.losingGeneration, d.lineage.Current()), w.ruledKin == uuid9.Newer && uuid.Same(w.losingGeneration, w.said.Current):
		return w.ruledKin, true
	}
	if !p.descentIsNews() {
		return p.kinOf(&w.told), true
	}
	return p.kinOf(d.descent()), true
}

// relationOf is relation for the given ancestry of our generation.
func (p *PeerDevice) kinOf(ours *uuid9.Said) uuid9.Kin {
	w := p.exchange()
	if !p.conn.sendsStandings() {
		return ours.KinTo(w.said)
	}
	return ours.KinOfDisks(w.said, p.dev.disk, w.claimedDisk)
}

// stateIsOnDisk reports whether the generation and the state of our disk are on stable storage, so that an attach
// after a crash would find them.
func (d *Device) stateIsOnDisk() bool {
	return !d.store.IsOpen() || d.store.HasStoredState() && d.store.HasStoredGeneration(d.lineage.Current())
}

// sendChanges sends our status report and state to the peer if they have changed. A new position of the stamp counts as
// a change only if progress is true.
func (p *PeerDevice) tell(progress bool) {
	mine := p.ourStanding()
	p.tellStanding(&mine, progress)
}

// sendChangesOf is sendChanges for a caller that has already built s, our present status report for the peer.
func (p *PeerDevice) tellStanding(s *standing.Standing, progress bool) {
	d, w := p.dev, p.exchange()
	if p.conn.decidesResyncsItself() {
		p.tellKernel()
		return
	}
	was := w.sent
	if !progress {
		was.Stamp.At, was.Sure = s.Stamp.At, s.Sure
	}
	if *s == was && p.word(uint8(p.repl)) == w.word && (!d.attached() || !p.descentIsNews()) {
		return
	}
	p.sendStateAs(uint8(p.repl))
}

// ancestryHasChanged reports whether our generations have changed since we last sent them to the peer. An urbd peer
// evaluates other disks by our ancestors, so for it the history counts too. The first two history entries show each new
// ancestor. The others are left out, because two peers could reorder them for each other without end.
func (p *PeerDevice) descentIsNews() bool {
	told := &p.exchange().told
	if p.conn.sendsStandings() && [2]uint64(told.History[:2]) != p.dev.lineage.History() {
		return true
	}
	for _, q := range p.dev.peerDevices() {
		if q != nil && q.slot >= 0 && q.gen().Bitmap != told.Bitmaps[q.conn.peer] {
			return true
		}
	}
	return !uuid.Same(told.Current, p.dev.lineage.Current())
}

// sendStatusReport sends what must precede each P_STATE to an urbd peer: our generations if they have changed, our vote
// report and our status report. The peer applies the generations and the status report together with the P_STATE.
func (p *PeerDevice) sendStanding() {
	if p.dev.attached() && p.descentIsNews() {
		p.sendUUIDs(0)
	}
	p.sendReport(wire.Data)
	w := p.exchange()
	w.sent = p.ourStanding()
	p.sendOn(wire.Data, wire.PStanding).Packet.Bytes = w.sent.Encode()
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
func (p *PeerDevice) resyncFlags() standing.ResyncFlags {
	return standing.KnowsFlags |
		standing.MakesDo.If(p.exchange().stopgap.wanted) |
		standing.SinglePass.If(p.givesSinglePass()) |
		standing.Waits.If(p.needsItsData()) |
		standing.Rechecks.If(p.dev.place.rechecks) |
		standing.Unsure.If(p.dev.place.pendingBeforeStamp > 0) |
		standing.Hangs.If(p.dev.c.anyDiskHangs())
}
