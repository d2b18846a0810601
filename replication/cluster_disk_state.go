package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file evaluates the states of our disk and of the peers' disks in a cluster. A node of a cluster does not simply
// believe a disk state: each time the rules run (cluster_step.go), it derives the state from the status reports of all
// nodes. This file collects the facts, and package cluster makes the decisions.
//
// A leader is a Primary that has announced its data, and a disk follows it if it has those data and gets its writes.
// The writers of a disk are the leaders that write to it. A stamp names the data of a disk within their generation, so
// equal stamps mean equal data. The record is the value, agreed on by Paxos, that names the current generation (Gen)
// and the one that is being begun (Next).

// followWriters tracks which Primaries write to us. A Primary that has stopped still counts as a writer until all its
// writes are on stable storage, and are marked toward the nodes that lack them. Until then our stamp counts writes that
// the disk could still lose.
func (d *Device) followWriters() {
	cs := &d.cluster
	cs.writers |= d.leaders()
	cs.undercounts = cs.leads && (cs.undercounts || cs.writers != 0 && d.disk != state.UpToDate)
	gone := cs.writers &^ d.leaders()
	if gone == 0 || cs.flushingLostWriter || !d.c.hasDrainedWritesOf(gone) {
		return
	}
	cs.flushingLostWriter = true
	at := cs.stamp.At
	drained := func(bool) {
		cs.flushingLostWriter = false
		d.c.markRulesDue()
		if cs.writers == gone && cs.stamp.At != at {
			return // The Primary came back and wrote in the meantime.
		}
		if d.countsTwoWriters() && (d.c.anyUnreachable(gone) || d.hasWriteThatPeerLacks() || d.mayLackCountedWrite()) {
			d.lostOneOfTwo(gone)
		}
		cs.writers &^= gone
		cs.joinedBesideTwo = false
		if cs.mayHaveFailedWrite != 0 && cs.writers == 0 && !cs.leads {
			cs.mayHaveFailedWrite = 0
			d.restamp(cs.stamp.Rank) // A peer that we resync must not look equal to a disk that has the failed write.
		}
		d.leapPastOtherWriter()
		d.updateFlags()
	}
	// A Primary that was demoted in order has had its barriers answered, so no flush is needed.
	if d.disk < state.Inconsistent || !d.c.anyUnreachable(gone) {
		drained(true)
		return
	}
	d.store.FlushData(drained)
}

// hasDrainedWritesOf reports whether all writes from the given nodes have completed, and have had their P_PEER_ACK.
func (c *Core) hasDrainedWritesOf(set nodes.Set) bool {
	for _, n := range c.connections() {
		if n != nil && set.Has(int(n.peer)) && (n.orphans > 0 || n.got.first < len(n.got.list)) {
			return false
		}
	}
	return true
}

// evaluateDisk moves the disk of a Secondary between Outdated, Consistent and UpToDate (rule OwnDiskState).
func (d *Device) evaluateDisk() {
	cs := &d.cluster
	from := d.source()
	if d.disk < state.Outdated || d.c.role == state.Primary || from != nil && (from.repl != state.WFBitMapT || from.exchange().offer.Replied) {
		cs.follows = false
		return
	}
	v := d.verdict()
	if v.Disk == d.disk {
		return
	}
	d.c.request(v.Why, func(s *resource.State) {
		if from != nil && v.Disk == state.UpToDate {
			from.of(s).Move(state.Established)
		}
		d.of(s).Move(v.Disk)
	})
}

// verdict returns the state that our disk should have. As a side effect it updates whether the disk follows a Primary,
// and adopts the stamp of an equal disk that takes precedence.
func (d *Device) verdict() cluster.Verdict {
	c, cs := d.c, &d.cluster
	followed := cs.follows
	cs.follows = false
	facts := cluster.Secondary{Disk: d.disk,
		LacksShownData:    c.resuming && !d.hasAnsweredWrites(d.gens.Current()),
		Superseded:        d.superseded() || d.isQueuedForNewerData(),
		Rechecks:          d.awaitsRecheck(),
		StaysExcluded:     d.staysExcluded(),
		PrimaryLost:       c.cluster.primaryLost || c.anyUnreachable(cs.writers),
		PrimaryOutOfReach: c.anyUnreachable(c.cluster.knownPrimaries),
		Draining:          cs.writers != 0,
		Unflushed:         c.anyUnreachable(cs.writers),
	}
	var leader peerreport.Report
	if p := d.primaryToFollow(); p != nil {
		leader = p.peerReport()
		facts.HasPrimary, facts.Primary = true, p.asOurPrimary(&leader, followed)
	}
	v, decided := cluster.EvaluateDisk(&facts)
	if !decided {
		return d.verdictWithoutPrimary()
	}
	if v.TakesStamp {
		d.takeStamp(leader.Stamp)
	}
	cs.joinedBesideTwo = (cs.joinedBesideTwo || v.TakesStamp) && d.countsTwoWriters()
	cs.follows, cs.knownCurrent = v.Follows, cs.knownCurrent || v.Follows
	return v
}

// primaryToFollow returns the Primary whose data our disk must match, or nil. Of two Primaries it prefers one with an
// UpToDate disk. A diskless Primary may have taken its stamp from our disk, so equal stamps would prove nothing (rule
// DualPrimaryData).
func (d *Device) primaryToFollow() *PeerDevice {
	if p := d.directLeader(); p != nil {
		return p
	}
	for p := range d.members() {
		if p.leads() {
			return p
		}
	}
	return nil
}

// asOurPrimary describes how our disk relates to the peer, which is a Primary. leader is the peer's status report, and
// followed says whether our disk has followed a Primary so far.
func (p *PeerDevice) asOurPrimary(leader *peerreport.Report, followed bool) cluster.Primary {
	d := p.dev
	same := uuid.Same(leader.Shown, d.gens.Current())
	return cluster.Primary{Followed: followed, SameGeneration: same,
		HasStamps:    p.conn.sendsReports(),
		IsOneOfTwo:   d.leaders() != p.conn.node(),
		NamesPartner: leader.Writers&^p.conn.node() != 0 && p.conn.sendsReports(),
		DiskIsAhead:  !same && d.ancestry().DescendsFrom(leader.Shown),
		ByProposal:   d.aheadByProposal(leader.Shown),
		SameData:     same && d.hasDataOf(p, leader),
		AwaitsKernel: d.awaitsKernel(),
	}
}

// superseded reports whether a peer has a newer generation than ours, or knows of one. A peer that has merely received
// our own Primary's new generation before us does not count.
func (d *Device) superseded() bool {
	if d.knowsOfNewer(d.gens.Current()) {
		return true
	}
	for p := range d.members() {
		theirs := p.peerReport()
		if theirs.Disk == state.Inconsistent && d.isRecordedSuccessor(theirs.Gen, d.gens.Current()) {
			continue // Our disk is current, and may be the last consistent one; see leaveUnusedGeneration.
		}
		if relation, _ := p.relation(); relation == uuid9.Older && !(p.sharesWriter(&theirs) && (theirs.Is(peerreport.Follows) || d.isNext(theirs.Gen))) {
			return true
		}
	}
	return false
}

// isNext reports whether one of our Primaries may have begun gen right after our generation.
func (d *Device) isNext(gen uint64) bool {
	return d.anyMember(func(p *PeerDevice) bool { return p.leads() && d.succeeds(gen, d.gens.Current(), p.conn.peer) })
}

// hasDataOf reports whether our disk has the data that the leader p, which is in our generation, shows to its
// applications. That is so if we have the leader's stamp, or are known to be equal to a disk that follows the leader.
func (d *Device) hasDataOf(p *PeerDevice, leader *peerreport.Report) bool {
	if !p.conn.sendsReports() || d.cluster.stamp.Same(leader.Stamp) {
		return true // A kernel would have begun a resync if the data differed.
	}
	for q := range d.members() {
		mine, theirs := q.ourReport(), q.peerReport()
		if !theirs.Is(peerreport.Follows) || theirs.Echo != mine.Serial && q != p {
			continue
		}
		if theirs.Stamp.Same(leader.Stamp) && peerreport.HaveEqualData(&mine, &theirs) ||
			q.conn.decidesResyncsItself() && !mine.Is(peerreport.Direct) && !q.dirtyInSameGeneration && uuid.Same(mine.Gen, theirs.Gen) {
			return true
		}
	}
	return false
}

// takeStamp gives our disk the stamp of a disk with equal data.
func (d *Device) takeStamp(s peerreport.Stamp) {
	if d.cluster.stamp.Line != s.Line {
		d.invalidateAnswers()
	}
	for _, p := range d.peerDevices() {
		if p == nil || p.weight() == 0 || d.cluster.stamp.Same(s) {
			continue
		}
		if isKernel := p.conn.usable() && p.conn.decidesResyncsItself(); !isKernel {
			p.lastMarkedAt = max(p.lastMarkedAt, s.At) // Our bits may be for any write that the stamp counts.
		}
	}
	d.setStamp(s)
}

// verdictWithoutPrimary returns the state that our disk should have when we know of no Primary that has data. It
// compares our status report with that of each peer.
func (d *Device) verdictWithoutPrimary() cluster.Verdict {
	survey := cluster.Survey{Current: d.disk > state.Outdated && d.cluster.knownCurrent || d.seesAll(), Behind: d.awaitsKernel()}
	for p := range d.members() {
		if p.saysDiskHangs() {
			continue // It may never finish its Primary's last writes, so it counts like a disk that is away (rule HungDisk).
		}
		mine, theirs := p.ourReport(), p.peerReport()
		if d.isRecordedSuccessor(mine.Gen, theirs.Shown) {
			theirs.Shown = mine.Gen // Applications that wait for the record's Gen accept its Next too (rule OwnDiskState).
		}
		switch survey.Add(&mine, &theirs, p.saysItIsInUse()) {
		case cluster.Postpone:
			return cluster.Verdict{Disk: d.disk}
		case cluster.TakeStamp:
			d.takeStamp(theirs.Stamp)
		}
	}
	survey.Current = survey.Current && (d.disk > state.Outdated || d.recordKnowsAllWrites())
	d.cluster.knownCurrent = survey.Current
	return survey.Verdict(d.disk)
}

// recordKnowsAllWrites reports whether a disk that the record calls current is proven to have every answered write. The
// proof needs a connected majority of the voters. Under a fencing policy it also needs the last Primary or an UpToDate
// disk, because that Primary may have ended the record alone. Without a record the result is true, and the connected
// disks decide.
func (d *Device) recordKnowsAllWrites() bool {
	if !d.recorded() {
		return true
	}
	rules := &d.record.rules
	fences := func(p *PeerDevice) bool { return p.conn.net.Fencing != FPDontCare }
	mayHaveEnded := d.anyMember(fences) && rules.Newest().Primaries()&^d.memberSet()&^d.c.self() != 0
	return rules.HasMajority(d.memberSet()) && (!mayHaveEnded || d.upToDatePeer() != nil || d.c.resuming)
}

// saysItIsInUse reports whether the peer itself says that it is Primary, or is resuming as Primary after a restart.
// Connection.role is not enough: it is also Primary for a peer whose promotion we have agreed to, and that promotion
// may still fail.
func (p *PeerDevice) saysItIsInUse() bool {
	return p.conn.role == state.Primary && (!p.conn.sendsReports() || state.Role(p.exchange().last.Role()) == state.Primary)
}

// seesAll reports whether all disks of the volume are connected, and can be compared with ours.
func (d *Device) seesAll() bool {
	for _, p := range d.peerDevices() {
		if p != nil && !p.client() && (!p.established() || p.exchange().claimedDisk < state.Inconsistent) {
			return false
		}
	}
	return (d.c.peersConfigured() > 1 || d.anyMember((*PeerDevice).hasOnlyUs)) && !d.knowsOfUnconfiguredDisk()
}

// knowsOfUnconfiguredDisk reports whether a node outside our configuration has a disk. v08 meta data do not remember
// such a node. With them we infer it, if the record names a generation that the only configured disk lacks.
func (d *Device) knowsOfUnconfiguredDisk() bool {
	if d.store.Version() != md.V08 {
		return len(d.unconfigured()) > 0
	}
	hasDisk := func(p *PeerDevice) bool { return p != nil && !p.client() }
	return d.attached() && d.recorded() && !d.hasNewDisk() && !d.isCurrent(d.gens.Current()) &&
		!slices.ContainsFunc(d.peerDevices(), hasDisk)
}

// hasOnlyUs reports whether we are the peer's only peer. A kernel does not report that, so we go by the nodes that
// transactions have reached.
func (p *PeerDevice) hasOnlyUs() bool {
	if p.conn.sendsReports() {
		return p.exchange().heard.Is(peerreport.HasOnePeer)
	}
	return p.dev.c.cluster.reached&^(p.conn.node()|p.dev.c.self()) == 0
}

// evaluatePeerDisk updates our state for the peer's disk, or breaks the connection if the data of the two nodes
// conflict (rule PeerDiskState).
func (p *PeerDevice) evaluatePeerDisk() {
	if why := p.conflictReason(); why != "" {
		p.conn.connectAnew(why)
		return
	}
	if disk := p.evaluatedDisk(); disk != p.disk {
		p.dev.c.request("peer state", func(s *resource.State) { p.of(s).Disk = disk })
	}
}

// evaluatedDisk returns the state that we assign to the peer's disk. It can be worse than the state that the peer
// reports.
func (p *PeerDevice) evaluatedDisk() state.Disk {
	d, w, theirs := p.dev, p.exchange(), p.peerReport()
	answered := p.conn.sendsReports() && !p.silent()
	follows := answered && theirs.Is(peerreport.Follows) && theirs.Writers&d.c.self() != 0
	if p.conn.decidesResyncsItself() {
		// A kernel's disk that a Primary out of our reach writes to is skipped by chooseData. It must not count as
		// following us either, or writes would be answered without a new generation.
		isPassedOver := !d.cluster.leads && d.c.anyUnreachable(theirs.Writers)
		follows = w.kernel.Resync != kernelpeer.ToPeer && !isPassedOver
	}
	return cluster.EvaluatePeerDisk(&cluster.PeerDisk{Claimed: theirs.Disk, Evaluated: p.disk, Repl: p.repl,
		InUse: d.c.inUse(), Resuming: d.c.resuming, Leads: d.cluster.leads,
		Answered: answered, Silent: p.silent(), Follows: follows,
		Behind:            !d.c.inUse() && theirs.Disk == state.UpToDate && p.behindOthers(&theirs),
		Choosing:          d.cluster.awaitsFollowers && !d.cluster.leads,
		HasAnsweredWrites: d.hasAnsweredWrites(theirs.Gen),
		HasShown:          uuid.Same(theirs.Gen, d.gens.Exposed()),
	})
}

// behindOthers reports whether we or another peer have, or know of, a newer generation than this peer's. A disk whose
// generation has forked off (see isDeadEnd) is behind too, as long as a connected disk has the generation that we
// remember as the newest (rule CurrentVoters).
func (p *PeerDevice) behindOthers(theirs *peerreport.Report) bool {
	if theirs.Is(peerreport.Follows) || p.prevails() {
		return false
	}
	if p.dev.knowsOfNewer(theirs.Gen) || p.dev.isDeadEnd(theirs.Gen) && p.dev.reachesRememberedData() {
		return true
	}
	for q := range p.dev.members() {
		if w := q.exchange(); w.peerUUIDs != nil && w.claimedDisk >= state.Inconsistent && w.peerUUIDs.DescendsFrom(theirs.Gen) && q.exchange().resolvedRelation == uuid9.Same {
			return true
		}
	}
	relation, _ := p.relation()
	return relation == uuid9.Newer
}

// conflictReason returns the reason why the data of the two nodes conflict, or "" if they do not.
func (p *PeerDevice) conflictReason() string {
	d, theirs := p.dev, p.peerReport()
	relation, _ := p.relation()
	bothFollow := p.sharesWriter(&theirs) && theirs.Is(peerreport.Follows) && (d.cluster.follows || d.cluster.leads)
	return cluster.Conflict{Relation: relation, Ours: d.disk, Theirs: theirs.Disk, WeArePrimary: d.c.role == state.Primary, BothFollow: bothFollow}.Reason()
}

// sharesWriter reports whether the peer has a Primary, and we are connected to every Primary that writes to
// it.
func (p *PeerDevice) sharesWriter(theirs *peerreport.Report) bool {
	return theirs.Writers != 0 && !p.dev.c.anyUnreachable(theirs.Writers)
}
