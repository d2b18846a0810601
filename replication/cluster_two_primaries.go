package replication

import (
	"math/bits"
	"slices"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has what is special about two Primaries in a cluster (rule DualPrimaryData). record_two_primaries.go has
// what a record, the agreed name of the Primaries and the generation, adds to that. The servers of a diskless Primary
// are the peers whose disks it uses, and a Primary's followers are the disks that get its writes. A stamp names the
// data of a disk by a random line and a count of the writes on that line. To draw a generation is to choose its UUID,
// and to expose one is to let applications see it.
//
// Each node counts the writes of the two in an order of its own, so equal stamps need not mean equal data:
//
//   - Generations. Each Primary proposes a generation before it begins it, and a disk takes a generation only from the
//     Primary that drew it. A follower may be ahead of the last status report of one Primary, and goes on following as
//     long as that report names the other one. Otherwise a demotion that overtakes the next report could cost the
//     volume its only good disk.
//   - Disks that join. Such a disk compares itself with a Primary that has a good disk, if there is one, because only a
//     disk has dirty bits. Its resync ends only if both Primaries write to it, and it has heard who has each write that
//     it got before the resync.
//   - A demotion. The followers of the remaining Primary take its count. A failed write is never repeated, so a disk
//     that has one, or may have missed one, takes a stamp of its own (cluster_unrepeated.go).
//   - A lost Primary. The other one finishes the generation that was proposed. Each disk gets a stamp of its own, and
//     the survivor announces its data again.
//   - Primaries that were apart. If both have gone on, each has a stamp of its own line, because their disks may differ
//     in writes that have failed. Under a record the resync of a third disk still ends, and its target takes the
//     source's line. Without a record it ends only when one Primary is left. Disks of different lines keep their bits
//     toward each other until then, and are synchronised afterwards.

// This part deals with a Primary that has no data yet, while a second Primary has data and goes on writing.
// That happens when the first one was just promoted, when its engine was replaced, or when both lost their
// servers and the second one has met a server again.

// followOtherPrimary exposes the generation that the other Primary exposes, if our applications have seen none yet or
// that generation follows theirs. Otherwise a server that still has our old generation would start a second
// line of generations.
func (d *Device) followOtherPrimary() {
	if d.cluster.leads || d.disk == state.UpToDate {
		return
	}
	for p := range d.members() {
		if shown := p.peerReport().Shown; p.leads() && (d.cluster.awaitsFollowers || p.goesOnFromOurs(shown)) {
			d.gens.Expose(shown)
		}
	}
}

// goesOnFromOurs reports whether gen is a generation that the peer began directly after the one that we expose, or
// after the one that we withdrew (see withdrewGeneration).
func (p *PeerDevice) goesOnFromOurs(gen uint64) bool {
	d, peer := p.dev, int(p.conn.peer)
	return uuid9.IsChild(gen, d.gens.Exposed(), peer) || d.withdrewGeneration() && uuid9.IsChild(gen, d.gens.Unseen(), peer)
}

// followedPeerFrom reports whether our disk has a generation that another Primary began right after gen.
func (d *Device) followedPeerFrom(gen uint64) bool {
	return slices.ContainsFunc(d.peerDevices(), func(p *PeerDevice) bool {
		return p != nil && uuid9.IsChild(d.gens.Current(), gen, int(p.conn.peer))
	})
}

// withdrewGeneration reports whether we withdrew a generation: we began it after the present one, and lost our servers
// before any of them was known to have it.
func (d *Device) withdrewGeneration() bool {
	return d.disk != state.UpToDate && d.unseenIsNext()
}

// unseenIsNext reports whether the withdrawn generation, in which applications saw nothing, is the successor
// of the exposed one.
func (d *Device) unseenIsNext() bool {
	return uuid9.IsChild(d.gens.Unseen(), d.gens.Exposed(), int(d.c.cfg.NodeID))
}

// exposeNewerGeneration exposes the peer's generation to applications that wait for data, if the other Primary has written
// to the peer meanwhile. This is safe, because a descendant of our generation contains all writes that our
// applications have seen answered.
func (p *PeerDevice) exposeNewerGeneration() {
	d, c := p.dev, p.dev.c
	if !c.isCluster() || !p.conn.allowsTwoPrimaries() || !c.resuming && (d.cluster.leads || d.disk == state.UpToDate) {
		return
	}
	others, said := p.peerReport().Writers&^c.self(), p.exchange().peerUUIDs
	if others == 0 && !p.hasDataOfFormerPartner() || !c.resuming && c.anyUnreachable(others) {
		return
	}
	// The record's next generation is exposed at once too. Otherwise the peer's disk would seem Outdated for a
	// moment when the record moves on, and that would end a resync from it.
	if p.isPastExposed() || c.resuming && said != nil && d.isRecordedSuccessor(said.Current, d.gens.Exposed()) {
		d.gens.Expose(said.Current)
	}
}

// hasDataOfOtherPrimary reports whether another Primary writes to the peer's disk, or has written to it and
// exposeNewerGeneration has chosen those data over our own.
func (p *PeerDevice) hasDataOfOtherPrimary() bool {
	d, theirs := p.dev, p.peerReport()
	isChosen := d.recorded() && d.gens.MayExpose(theirs.Gen) && !d.gens.MayExpose(d.gens.Current())
	return theirs.Writers&^d.c.self() != 0 || isChosen
}

// beginAgain begins a withdrawn generation once more if the other Primary has already moved to it. That
// Primary can use no server until the server has this generation, so we must not wait for a write of our
// own.
func (d *Device) beginAgain() {
	if !d.cluster.leads || !d.withdrewGeneration() {
		return
	}
	if d.anyMember(func(p *PeerDevice) bool {
		return p.conn.role == state.Primary && uuid.Same(p.peerReport().Shown, d.gens.Unseen())
	}) {
		d.beginGenerationIfDue()
	}
}

// aboutToServe reports whether the peer follows a Primary that has begun a generation, and only one of these
// two nodes has told us of that generation so far.
func (p *PeerDevice) aboutToServe() bool {
	theirs := p.peerReport()
	return theirs.Is(peerreport.Follows) && p.dev.anyMember(func(q *PeerDevice) bool {
		shown, leader := q.peerReport().Shown, int(q.conn.peer)
		return q.leads() && theirs.Writers.Has(leader) && (uuid9.IsChild(shown, theirs.Gen, leader) || uuid9.IsChild(theirs.Gen, shown, leader))
	})
}

// forksFromOtherPrimary reports whether we would go on in the generation gen while the other Primary goes on in a
// different one.
func (d *Device) forksFromOtherPrimary(gen uint64) bool {
	return !d.cluster.leads && d.anyMember(func(p *PeerDevice) bool {
		return p.conn.sendsReports() && p.leads() && !uuid.Same(p.peerReport().Shown, gen)
	})
}

// hasSecondPrimary reports whether another node is Primary, with or without data, or has only just ceased to be.
func (d *Device) hasSecondPrimary() bool {
	return d.cluster.writers != 0 || d.anyMember(func(p *PeerDevice) bool { return p.conn.role == state.Primary })
}

// stampLeap must exceed the number of writes that a Primary makes while there is a second one. At 100,000 writes a
// second, it lasts for five years.
const stampLeap = 1 << 44

// leapPastOtherWriter advances our stamp by stampLeap when another Primary has stopped writing. Our followers have
// counted the writes of both Primaries, and take our count from now on. Without an UpToDate disk we may have counted
// only our own writes. The followers' count would then go back, and their old status reports would claim positions that
// are given to new writes (rule DualPrimaryData).
func (d *Device) leapPastOtherWriter() {
	if cs := &d.cluster; cs.undercounts && cs.leads && cs.writers == 0 {
		cs.stamp.At += stampLeap
		cs.undercounts = false
	}
}

// This part handles the loss of one of two Primaries. Each disk may have got a different part of the lost
// Primary's last writes, so each disk gets a stamp of its own.
//
// If the surviving Primary has a good disk, it becomes the resync source of the others. If it has none, it
// must choose among its servers. The servers go on following it until it has chosen; otherwise its next
// write would make all of them Inconsistent.

// countsTwoWriters reports whether our stamp counts the writes of two Primaries, given that a peer writes to us. After
// a demotion that stays so until we have taken the count of the remaining Primary.
func (d *Device) countsTwoWriters() bool {
	wasOneOfTwo := func(p *PeerDevice) bool {
		return p != nil && p.ledBesideAnother && d.cluster.writers&p.conn.node() != 0
	}
	return d.cluster.leads || bits.OnesCount64(uint64(d.cluster.writers)) > 1 || slices.ContainsFunc(d.peerDevices(), wasOneOfTwo)
}

// lostOneOfTwo handles the loss of one of two Primaries. It is called when all writes of the Primaries in gone are
// stable here, and are marked toward the nodes that may lack them.
func (d *Device) lostOneOfTwo(gone nodes.Set) {
	cs := &d.cluster
	if cs.leads && d.disk != state.UpToDate {
		d.awaitServers(bits.TrailingZeros64(uint64(gone)) > int(d.c.cfg.NodeID))
		return
	}
	follows := cs.follows && d.leaders() != 0 && d.directLeader() == nil
	d.restamp(peerreport.Counted) // The old stamp's position does not tell whose writes it has counted.
	cs.follows = follows
}

// awaitServers holds requests until our servers have lost the other Primary too. That Primary may be alive and waiting
// for the same thing. first is true on the one of the two that has priority. It waits twice as long, so that the other
// one times out and gives way.
func (d *Device) awaitServers(first bool) {
	var timeout int64
	for p := range d.members() {
		timeout = max(timeout, p.conn.pingInterval()+2*p.conn.pingTimeout())
	}
	if first {
		timeout *= 2
	}
	d.cluster.survivorDeadline = d.c.now + max(timeout, 1)
	d.askMembers()
	d.setAwaitsFollowers(true)
}

// continueServerChoice continues the wait for the servers, and chooses among them when the wait is over. It is called
// when all peers have answered, and reports whether requests still have to wait.
func (d *Device) continueServerChoice() (waits bool) {
	cs := &d.cluster
	by, stray := cs.survivorDeadline, d.strayFollower()
	cs.survivorDeadline = 0
	if !cs.leads {
		return false
	}
	next := cluster.Survivor{HasGoodDisk: d.disk == state.UpToDate, Waiting: by != 0, TimeIsUp: d.c.now >= by,
		ServersTaken: d.anyMember((*PeerDevice).servesAnother), HasStray: stray != nil}.Next()
	switch next {
	case cluster.Restamp:
		d.restamp(peerreport.Counted)
	case cluster.GiveWay:
		d.giveWay()
	case cluster.AwaitServers:
		d.awaitServers(true)
	case cluster.KeepWaiting:
		cs.survivorDeadline = by
	case cluster.AdoptStray:
		d.announceData(stray.peerReport().Stamp)
	}
	return next >= cluster.AwaitServers
}

// giveWay stops using our servers, because they follow a Primary that we cannot reach. We then have no data.
func (d *Device) giveWay() {
	d.cluster.leads = false
	d.c.request("its servers have another Primary", func(s *resource.State) {
		for p := range d.members() {
			if p.disk == state.UpToDate {
				p.of(s).Disk = state.Consistent
			}
		}
	})
}

// strayFollower returns a peer that follows us as the only Primary but has a stamp of its own, or nil.
func (d *Device) strayFollower() *PeerDevice {
	if d.cluster.writers != 0 {
		return nil
	}
	for p := range d.members() {
		s := &p.exchange().heard
		if p.conn.sendsReports() && !p.silent() && p.disk == state.UpToDate && s.Is(peerreport.Follows) && s.Writers == d.c.self() && s.Stamp.Line != d.cluster.stamp.Line {
			return p
		}
	}
	return nil
}

// servesAnother reports whether the peer's disk is at least Outdated and takes the writes of a Primary that
// we cannot reach.
func (p *PeerDevice) servesAnother() bool {
	theirs := p.peerReport()
	return p.conn.sendsReports() && theirs.IsConsistent() && p.dev.c.anyUnreachable(theirs.Writers)
}

// pingDroppedWriters pings those of our writers that another Primary has just dropped, to find out soon whether
// they are still alive.
func (d *Device) pingDroppedWriters(dropped nodes.Set) {
	for p := range d.members() {
		if dropped&d.cluster.writers&p.conn.node() != 0 {
			p.conn.checkAlive()
		}
	}
}

// This part keeps the generations on one line when one of two Primaries dies while it begins a generation,
// and only some nodes have heard of that.

// proposedGenerationToAdopt returns a proposed generation that the peer already has and that we may move to, or 0. The peer
// may be the Primary that made the proposal, and has come back with the only disk of that generation.
func (p *PeerDevice) proposedGenerationToAdopt(is *peerreport.Report) uint64 {
	switch d := p.dev; {
	case !d.cluster.leads && !d.cluster.follows:
	case !p.established():
		if gen := d.generationToFinish(); uuid.Same(is.Gen, gen) {
			return gen
		}
	case is.Is(peerreport.Follows) || is.Is(peerreport.Leads):
		for _, q := range d.peerDevices() {
			if q != nil && q.hasOpenProposal() && uuid.Same(is.Shown, q.proposal.Next) {
				return q.proposal.Next
			}
		}
	}
	return 0
}

// hasOpenProposal reports whether the peer has proposed the generation after ours, and we may move to it.
func (p *PeerDevice) hasOpenProposal() bool { return p.proposal.IsOpen(p.dev.shownOrOwn(), p.dev.disk) }

// proposedByLostPrimary returns the generation that a lost Primary proposed and that we may move to, or 0.
func (d *Device) proposedByLostPrimary() uint64 {
	for _, p := range d.peerDevices() {
		if p != nil && p.hasOpenProposal() && !p.established() {
			return p.proposal.Next
		}
	}
	return 0
}

// generationToFinish returns the generation that a lost Primary proposed and may have begun on some disks, or 0. We
// must begin that generation before one of our own; otherwise those disks and ours would look like a split
// brain.
//
// Without a good disk we can do so only if all our servers got the same proposal. If they did not, the
// generation was never begun, or it contains writes.
func (d *Device) generationToFinish() uint64 {
	gen := d.proposedByLostPrimary()
	if d.disk != state.UpToDate && d.anyMember(func(p *PeerDevice) bool { return p.disk == state.UpToDate && p.exchange().heard.Next != gen }) {
		return 0
	}
	return gen
}

// aheadByProposal reports whether our disk has a generation that a Primary proposed as the successor of gen.
func (d *Device) aheadByProposal(gen uint64) bool {
	return slices.ContainsFunc(d.peerDevices(), func(p *PeerDevice) bool {
		return p != nil && p.proposal.Led(gen, d.gens.Current())
	})
}
