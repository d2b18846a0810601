package replication

import (
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has the Primary of a cluster choose and announce the data that its applications see (rule AnnounceData).
// Those data may be on its own disk or on a peer's. A Primary that has announced data is called a leader, and the nodes
// with the same data follow it.
//
// The Primary announces a generation and a stamp, which names the data within that generation, and holds all requests
// until each peer has said whether it has those data. runPrimaryRules is one of the rules in cluster_step.go. The
// record is the value, agreed on by Paxos, that names the volume's current generation (Gen) and the one that is being
// begun (Next). A disk in either of the two is called current.

// defaultAnswerTimeout is how long requests wait for a peer's status report, in ns, if the option timeout or ko-count
// is 0.
const defaultAnswerTimeout = 60e9

// runPrimaryRules chooses and announces the data that a Primary's applications see, and admits requests again once all
// peers have answered. On a node that has been demoted it ends the leadership.
func (d *Device) runPrimaryRules() {
	cs := &d.cluster
	if d.c.role != state.Primary {
		if cs.leads {
			leavesWrite := cs.writers != 0 && d.hasWriteThatPeerLacks()
			// If the other Primary is out of reach, we may have counted its last writes and then dropped them.
			lostOther := d.disk == state.UpToDate && d.c.anyUnreachable(cs.writers)
			cs.leads, cs.follows = false, d.disk == state.UpToDate && d.anyMember((*PeerDevice).leadsAlong)
			if leavesWrite || lostOther {
				d.lostOneOfTwo(d.c.self())
			}
		}
		if cs.lacksStamp && d.disk >= state.Negotiating {
			// The disk was attached while we were Primary, so our stamp still names the data that applications saw. A
			// Secondary's stamp is taken to name the data on its disk, so the disk needs a stamp of its own.
			d.stampAttached()
		}
		cs.survivorDeadline = 0
		d.setAwaitsFollowers(false)
		d.leaveUnusedGeneration()
		if p := d.upToDatePeer(); !d.c.resuming && p != nil && d.disk != state.UpToDate {
			d.gens.Expose(p.peerReport().Gen)
		}
		return
	}
	d.evaluateOwnDisk()
	d.leaveUnusedGeneration()
	cs.lacksStamp = d.disk == state.Negotiating // Any other disk has its stamp by now, or needs a resync.
	d.followOtherPrimary()
	if d.disk == state.UpToDate && !cs.leads {
		d.gens.Expose(d.gens.Current())
		ahead := d.crashed && cs.stamp.Rank == peerreport.Foremost
		d.announceData(cs.stamp)
		if ahead {
			d.beginGenerationIfDue() // Writes that were answered before the crash may be on no other disk.
		}
	}
	// The rest needs the answers of all peers to our last announcement.
	if cs.awaitsFollowers && d.anyMember((*PeerDevice).silent) {
		return
	}
	for p := range d.members() {
		p.evaluatePeerDisk()
	}
	if d.continueServerChoice() {
		return
	}
	// Requests go on if our disk or a follower's has the data. Without such a disk we try to announce a peer's data,
	// and the requests then wait for the answers. If there are none to announce, the requests are released to fail or
	// to be suspended, unless a peer is about to have usable data.
	if d.disk == state.UpToDate || cs.leads && d.peerServes() || !d.chooseData() && (cs.leads || !d.anyMember((*PeerDevice).aboutToServe)) {
		d.setAwaitsFollowers(false)
	}
}

// evaluateOwnDisk resolves a Primary's Outdated or Consistent disk. The disk becomes UpToDate if it has the data that
// applications see. Otherwise it becomes Inconsistent, so that it gets a resync.
func (d *Device) evaluateOwnDisk() {
	if d.disk != state.Outdated && d.disk != state.Consistent {
		return
	}
	if d.peerServes() || d.gens.LacksWrites() || !d.hasAnsweredWrites(d.gens.Current()) {
		d.c.request("applications see a peer's data", func(s *resource.State) { d.of(s).Move(state.Inconsistent) })
		return
	}
	d.restamp(peerreport.Counted)
	d.cluster.leads = false
	d.c.request("the disk has what applications see", func(s *resource.State) { d.of(s).Move(state.UpToDate) })
}

// leaveUnusedGeneration takes our Inconsistent disk back from the record's Next to its Gen, if the UpToDate disks have
// Gen. Our disk would otherwise seem newer than those disks, and could get no resync from them. Nothing is lost,
// because a Primary answers no write in a generation while it is only Next (rule ConfirmedWrites).
func (d *Device) leaveUnusedGeneration() {
	if d.disk != state.Inconsistent || !d.recorded() {
		return
	}
	switch gen := d.record.rules.Newest().Gen; {
	case d.c.role == state.Primary && d.successor() != 0 && uuid.Same(d.successor(), d.gens.Current()):
		d.gens.Adopt(d.gens.Exposed(), true)
	case !d.c.inUse() && d.isRecordedSuccessor(d.gens.Current(), gen) && d.consistentDisksIdleIn(gen):
		d.gens.Adopt(gen, false)
		d.c.markRulesDue()
	default:
		return
	}
	d.store.Sync(nil)
	for p := range d.members() {
		p.sendUUIDs(0)
	}
}

// consistentDisksIdleIn reports whether a majority of the voters is connected and knows of no Primary, and gen is the
// newest generation of a consistent disk among them.
func (d *Device) consistentDisksIdleIn(gen uint64) (found bool) {
	for p := range d.members() {
		if theirs := p.peerReport(); theirs.IsConsistent() && d.isCurrent(theirs.Gen) {
			if found = uuid.Same(theirs.Gen, gen); !found {
				return false
			}
		}
	}
	return found && d.record.rules.HasMajority(d.memberSet()) && !d.anotherMayWrite()
}

// chooseData runs on a Primary without an UpToDate disk. It picks the best data that a peer has, and announces them. It
// returns false if it has found nothing new to announce.
func (d *Device) chooseData() bool {
	var choice cluster.Choice
	for p := range d.members() {
		theirs := p.peerReport()
		choice.Consider(&cluster.Candidate{Report: theirs,
			HasAnsweredWrites: d.hasAnsweredWrites(theirs.Gen) && !d.knowsOfNewerData(&theirs),
			IsShown:           d.gens.MayExpose(theirs.Gen),
			IsOurTarget:       p.repl.IsSource(),
			HasOtherPrimary:   d.c.anyUnreachable(theirs.Writers),
			Forks:             d.forksFromOtherPrimary(theirs.Gen),
		})
	}
	cs := &d.cluster
	switch choice.Outcome(cs.leads, cs.stamp, d.gens.Stage()) {
	case cluster.NoData:
		cs.leads = false
	case cluster.AnnounceBest:
		d.forgetAcks() // The acks may be from a peer that is gone, and that had more data.
		d.gens.Expose(choice.Best.Report.Gen)
		d.announceData(choice.Best.Report.Stamp)
		return true
	}
	return false
}

// knowsOfNewerData reports whether a peer's disk may lack the writes of an earlier Primary: the peer calls the disk
// Outdated, or the record does not call its generation current. This applies only to a volume that was added to a
// Primary, whose applications have seen no data that the peer's disk could be compared with.
//
// Such a Primary has answered no write in the volume, so it accepts any other generation that a peer brings. That is
// how new-current-uuid --force-resync on a Secondary, or a peer's disk of day 0, gives the volume its first data.
func (d *Device) knowsOfNewerData(theirs *peerreport.Report) bool {
	return d.showsNoGeneration() && (theirs.Disk == state.Outdated || !d.isCurrent(theirs.Gen))
}

// goBackToRecordedGeneration makes a Primary without data expose the record's Gen again, so that it accepts every disk
// that the record calls current. The Primary may have taken the record's Next from a disk that is gone, or that has
// lost that generation. Next is then called withdrawn, and Device.gens keeps it as Unseen.
func (d *Device) goBackToRecordedGeneration() {
	if !d.c.inUse() || !d.recorded() {
		return
	}
	rules := &d.record.rules
	gen := rules.Newest().Gen
	next := rules.Successor(gen)
	if next == 0 {
		return
	}
	hasExposed := func(p *PeerDevice) bool {
		theirs := p.peerReport()
		return theirs.IsConsistent() && d.gens.MayExpose(theirs.Gen)
	}
	exposure := cluster.Exposure{Stage: d.gens.Stage(),
		IsNext:       d.gens.MayExpose(next),
		HasData:      d.cluster.leads || d.leaders() != 0,
		IsInReach:    d.disk >= state.Outdated && d.gens.MayExpose(d.gens.Current()) || d.anyMember(hasExposed),
		IsRemembered: d.knowsOfNewer(gen),
	}
	if exposure.GoesBack() {
		d.gens.Withdraw(gen | uuid.PrimaryBit)
		d.c.markRulesDue()
	}
}

// returnToConfirmedGeneration undoes goBackToRecordedGeneration when the record has taken the withdrawn generation as
// its Gen after all. That can happen with two Primaries, because a Primary without data is not asked before the record
// moves on (rule Consent). If we stayed in the earlier generation, we would refuse our own disk, which may be the only
// current one (rule AnnounceData).
func (d *Device) returnToConfirmedGeneration() {
	c := d.c
	if d.gens.Unseen() == 0 || !c.inUse() || !d.recorded() || d.record.rules.Newest().Gen != plainGen(d.gens.Unseen()) {
		return
	}
	isNext := d.unseenIsNext() || isDrawnByOther(d.gens.Unseen(), d.gens.Exposed(), d.configuredNodes(), c.cfg.NodeID)
	if !isNext || d.wasReplaced() || d.disk == state.UpToDate || d.peerServes() {
		return
	}
	d.gens.UndoWithdrawal()
	d.cluster.leads = false
	c.markRulesDue()
}

// announceData makes s the stamp of the data that applications see, and holds all requests until every peer has
// said whether its disk has the same data.
func (d *Device) announceData(s peerreport.Stamp) {
	s.Rank = peerreport.Counted
	d.gens.DataAnnounced(s.Line, d.recorded())
	d.setStamp(s)
	d.cluster.leads, d.cluster.knownCurrent = true, true
	d.askMembers()
	d.setAwaitsFollowers(true)
}

// askMembers asks each peer for a new status report. It also pings the peer, so that a dead one is found out soon.
func (d *Device) askMembers() {
	d.cluster.askedAt = d.c.now
	for p := range d.members() {
		p.exchange().serial++
		p.conn.sendPing()
	}
	d.c.markRulesDue()
}

// silent reports whether an urbd peer has yet to echo the serial number of our latest status report.
func (p *PeerDevice) silent() bool {
	w := p.exchange()
	return p.conn.sendsReports() && (!w.hasReport || w.heard.Echo != w.serial)
}

// answerDue returns the deadline for the peer's answer to something that we asked at the given time.
func (p *PeerDevice) answerDue(asked int64) int64 {
	if net := &p.conn.net; net.Timeout != 0 && net.KoCount != 0 {
		return asked + int64(net.Timeout)*1e8*int64(net.KoCount)
	}
	return asked + defaultAnswerTimeout
}

// awaitedVotes is what a Primary has last asked its peers to store.
type awaitedVotes struct {
	record record.Position
	peers  nodes.Set
	since  int64
}

// noteAwaitedVotes restarts the timeout for the peers' votes whenever there is a new record or a further peer is
// awaited. A record may be proposed long after the peers were asked for their status reports, for example when a peer
// with a hanging disk has been dropped.
func (d *Device) noteAwaitedVotes() *awaitedVotes {
	a, rules := &d.cluster.awaited, &d.record.rules
	newest, peers := rules.Newest().Position, rules.Awaited()
	if newest != a.record || peers&^a.peers != 0 {
		a.since = d.c.now
	}
	a.record, a.peers, a.since = newest, peers, max(a.since, d.cluster.askedAt)
	return a
}

// answerTimer drops the peers whose answers are overdue.
func (d *Device) answerTimer() {
	if d.attachAwaitsStoredDisk() {
		d.dropUnstoredPeers()
	}
	begins := d.gens.Stage() > generation.Wanted // In the earlier stages no peer has been asked.
	if !d.cluster.awaitsFollowers && !begins {
		return
	}
	if by := d.cluster.survivorDeadline; by > d.c.now {
		d.c.wake(by)
	} else if by != 0 {
		d.c.markRulesDue()
	}
	votes := d.noteAwaitedVotes()
	for p := range d.members() {
		owesReport := p.silent() || begins && p.lags() || d.gens.Stage() == generation.Informing && p.isNoCurrentVoterYet()
		owesVote := begins && votes.peers&p.conn.node() != 0
		switch due, voteDue := p.answerDue(d.cluster.askedAt), p.answerDue(votes.since); {
		case due > d.c.now:
			d.c.wake(due)
		case owesReport:
			p.conn.fail(state.Timeout, state.CauseTimeout, "the peer does not say whether it has the Primary's data")
		case owesVote && voteDue > d.c.now:
			d.c.wake(voteDue)
		case owesVote:
			p.conn.fail(state.Timeout, state.CauseTimeout, "the peer does not store its vote")
		}
	}
}

// setAwaitsFollowers holds new requests in the admission queue until the peers have answered, or releases them.
func (d *Device) setAwaitsFollowers(awaits bool) {
	if d.cluster.awaitsFollowers != awaits {
		d.cluster.awaitsFollowers = awaits
		d.c.markRulesDue()
	}
}

// promotedInCluster does a volume's part of a promotion in a cluster. Only a forced promotion begins a generation
// before the first write.
func (d *Device) promotedInCluster(forced bool) {
	if forced {
		d.beginForcedGeneration()
	}
	d.cluster.leads = false
	d.askMembers()
	d.setAwaitsFollowers(true)
}

// leadsAlong reports whether the peer is a second Primary that has never been separated from us.
func (p *PeerDevice) leadsAlong() bool {
	return p.leads() && (!p.conn.sendsReports() || p.peerReport().Stamp.Line == p.dev.cluster.stamp.Line)
}
