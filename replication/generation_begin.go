package replication

import (
	"cmp"

	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file begins the generations of a cluster (rule NewGeneration). Before a Primary answers a write that some node
// does not get, it begins a new generation, and waits until all followers have that generation on disk.
// generation.Tracker.NextStep decides each step.
//
// A generation is a version of the volume's data, and a follower is a disk that has the Primary's data and gets its
// writes. The Primary first asks all peers whether they are still there, and draws the new UUID. It then has the
// followers store the generation. If its quorum rests on other nodes too, it finally waits until those have heard of
// the generation, and so are current voters (quorum_current_voter.go). Under a record, the value by which the nodes
// agree on their generation, the record must name the new one before any disk takes it.

// beginGenerationIfDue starts a new generation if one is due, and reports whether a generation is being begun, by this
// call or an earlier one. A new generation is due when a node that will not get the next write may have the present one.
func (d *Device) beginGenerationIfDue() (isUnderWay bool) {
	c := d.c
	if !d.gens.IsBeginning() && d.gens.IsDue() && c.role == state.Primary && d.mayGoOnAlone() {
		d.gens.Want()
		c.markRulesDue()
	}
	return d.gens.IsBeginning()
}

// continueNewGeneration takes the beginning of a new generation to its next stage, if it is ready for that.
func (d *Device) continueNewGeneration() {
	l := &d.gens
	if !l.IsBeginning() {
		return
	}
	facts := d.newGenerationFacts()
	switch step := l.NextStep(&facts); step {
	case generation.Wait:
	case generation.Ask:
		var proposal uint64
		if d.hasSecondPrimary() {
			proposal = d.nextGeneration()
		}
		l.Ask(proposal)
		d.askMembers()
		d.pingKernels()
	case generation.Draw:
		l.Draw(d.proposedOrNext())
		d.c.markRulesDue()
	case generation.Begin:
		d.beginGeneration()
	case generation.AskCurrentVoters:
		d.rememberSettled(l.Exposed(), d.c.cfg.NodeID)
		l.AskCurrentVoters()
		d.askMembers()
	default:
		l.End(step, d.cluster.stamp.Line)
		d.c.releaseHeld()
		d.c.markRulesDue()
	}
}

// proposedOrNext returns the generation that we have proposed if it can still be our next one, and otherwise another.
func (d *Device) proposedOrNext() uint64 {
	if proposed := d.gens.Proposed(); d.mayBeNext(proposed) {
		return proposed
	}
	return d.nextGeneration()
}

// newGenerationFacts collects what decides the next step toward a new generation.
func (d *Device) newGenerationFacts() generation.Cluster {
	cs := &d.cluster
	return generation.Cluster{Leads: cs.leads, MayGoOn: d.mayGoOnAlone(),
		AnyLacks:            d.anyLacks(),
		MustPropose:         d.hasSecondPrimary() && !d.mayBeNext(d.gens.Proposed()),
		AwaitsRecord:        d.awaitsSuccessor(),
		HasDrawn:            d.mayBeNext(d.gens.Drawn()),
		AwaitsAnswers:       cs.awaitsFollowers || d.anyMember((*PeerDevice).holdsUp) || d.awaitsStoredCurrentVoters(),
		Stable:              d.generationIsStable(),
		OnGoodDisk:          d.disk == state.UpToDate || d.peerServes(),
		NeedsCurrentVoters:  d.needsCurrentVoters() || d.asksToStore() || d.recorded(),
		AwaitsCurrentVoters: d.anyMember((*PeerDevice).isNoCurrentVoterYet) || d.awaitsStoredCurrentVoters() || d.awaitsConfirmation(),
		HasSuccessor:        d.recorded() && d.successor() != 0,
	}
}

// generationIsStable reports whether the generation that applications see is stable on our disk and on
// all disks that follow us.
func (d *Device) generationIsStable() bool {
	return !d.anyMember((*PeerDevice).lags) && (d.stateIsOnDisk() || d.disk < state.Inconsistent)
}

// holdsUp reports whether a new generation has to wait for this peer. Of two Primaries, the one with the
// lower node-id goes first. The other follows when all disks have the first one's generation. Under a record,
// the record decides which of them goes first.
func (p *PeerDevice) holdsUp() bool {
	d := p.dev
	goesFirst := p.isBeginningGeneration() && p.conn.peer < d.c.cfg.NodeID && !d.recorded()
	return p.silent() || p.exchange().pinged || goesFirst || d.hasSecondPrimary() && p.lags()
}

// refused notes that a follower could not do a write or flush. Its disk is no longer UpToDate, but the negative ack
// travels on the control stream and may overtake the P_STATE that says so. The request therefore waits for a new
// generation, and the peer counts as lacking data until its next status report.
func (p *PeerDevice) refused(r *Request) {
	if d := p.dev; d.c.isCluster() && r.op != OpRead && p.disk == state.UpToDate && p.conn.sendsReports() {
		d.gens.PeerFailedWrite()
		p.exchange().serial++
		d.c.markRulesDue()
	}
}

// lags reports whether a peer that follows us has yet to store our generation.
func (p *PeerDevice) lags() bool {
	theirs := p.peerReport()
	return p.disk == state.UpToDate && !(theirs.Is(peerreport.Durable) && p.dev.gens.MayExpose(theirs.Gen))
}

// goodPeersAreUnstored reports whether some peers' disks are UpToDate, but none of them has stored that state and its
// generation. Our own disk must not become Inconsistent yet, because a power cut would leave no good disk.
func (d *Device) goodPeersAreUnstored() bool {
	return d.peerServes() && !d.anyMember(func(p *PeerDevice) bool {
		theirs := p.peerReport()
		return p.disk == state.UpToDate && theirs.Is(peerreport.Durable)
	})
}

// aheadOfFollowers reports whether our disk may be the only good one after a power cut, because a peer has yet to
// store a new generation or the end of its resync.
func (d *Device) aheadOfFollowers() bool {
	return d.gens.Stage() == generation.Storing || d.goodPeersAreUnstored() || d.anyMember(func(p *PeerDevice) bool {
		s := &p.exchange().heard
		relation, _ := p.relation()
		return s.Is(peerreport.Follows) && (relation == uuid9.Newer || !s.Is(peerreport.Durable))
	})
}

// beginGeneration begins a new generation for us and all followers. If an earlier attempt may have reached a
// peer that has been lost since, it begins that same generation again, and notes that another one is due. So
// each generation descends from the one before it.
func (d *Device) beginGeneration() {
	var next uint64
	if d.recorded() {
		next = d.successor()
	} else {
		next = d.proposedOrNext()
	}
	d.gens.Begin(next, d.leftOver() != 0 || d.recorded() && next != d.gens.Drawn())
	d.storeGeneration(next)
}

// storeGeneration takes our disk to the generation that has just begun, and tells the followers to store it too.
func (d *Device) storeGeneration(next uint64) {
	c := d.c
	d.cluster.askedAt = c.now
	if d.disk == state.UpToDate {
		d.advance(next, nil)
	}
	d.forgetAcksLeftBehind()
	c.startEpoch()
	for p := range d.members() {
		switch {
		case p.conn.sendsReports():
		case d.disk == state.UpToDate:
			p.sendUUIDs(kernelpeer.FlagNewGeneration)
		default:
			p.sendExposed()
		}
	}
	c.markRulesDue()
}

// forgetAcksLeftBehind stops counting the acks of disks that do not move on to the new generation. Such a
// disk is going to be overwritten, so a write that no other disk has done must not succeed as it is.
func (d *Device) forgetAcksLeftBehind() {
	d.c.tl.walk(func(r *Request) bool {
		if r.dev == d && !r.done && r.peerHasIt && r.isWrite() {
			r.peerHasIt = d.anyMember(func(p *PeerDevice) bool { return p.isGoodCopy() && r.net[p.conn.idx]&netOK != 0 })
			r.alone = r.alone || !r.peerHasIt
		}
		return true
	})
}

// leftOver returns a successor of our generation that an interrupted attempt may have left on some disks, and that has
// no writes. It returns 0 if there is none.
func (d *Device) leftOver() uint64 {
	if d.unseenIsNext() {
		return d.gens.Unseen()
	}
	return d.generationToFinish()
}

// nextGeneration returns the generation to begin: one that is left over from an earlier attempt, or else a
// new one.
func (d *Device) nextGeneration() uint64 {
	return cmp.Or(d.leftOver(), uuid9.Child(d.gens.Exposed(), int(d.c.cfg.NodeID), d.c.random()))
}

// mayBeNext reports whether gen can still be our next generation.
func (d *Device) mayBeNext(gen uint64) bool {
	if left := d.leftOver(); left != 0 {
		return gen == left
	}
	return gen != 0 && uuid9.IsChild(gen, d.gens.Exposed(), int(d.c.cfg.NodeID))
}

// advance moves our disk on to the generation next. leader, if not nil, has the generations of the Primary
// that began it.
func (d *Device) advance(next uint64, leader *uuid9.Ancestry) {
	t := d.generations()
	t.Advance(next, leader, d.c.random)
	d.setGenerations(t)
	for _, p := range d.peerDevices() {
		if p != nil && !p.followsBesideTwoPrimaries() && !p.isConsistentKernel() {
			p.dirtyInSameGeneration = false // The generations now show which disk is newer. A kernel may take the generation although it lacks writes.
		}
	}
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StCurrentUUID, Vol: int(d.vol), Conn: -1, Why: "new current UUID"})
	d.store.Sync(nil)
}

// beginForcedGeneration begins a new generation on a disk that an administrator has declared UpToDate.
func (d *Device) beginForcedGeneration() {
	d.advance(d.c.random(), nil)
	d.restamp(peerreport.Counted)
	d.cluster.knownCurrent = true
	d.forceKernels()
}

// This part has a follower move on to the generation that its Primary has begun.

// followLeader decides whether our disk still follows a Primary, and moves on to a generation that the Primary has
// begun. The parameters was and is are that Primary's previous and new status reports. goesOn says whether we know of
// every write that it made between the two.
func (p *PeerDevice) followLeader(was, is *peerreport.Report, goesOn bool) {
	d := p.dev
	// With two Primaries, each one counts the writes of both in its own order, so their counts may differ.
	two := was.Is(peerreport.Leads) && was.Stamp.Line == is.Stamp.Line && was.Writers != p.conn.node() || is.Writers != p.conn.node()
	if two && d.cluster.follows && is.Writers == p.conn.node() && d.cluster.stamp.Line == is.Stamp.Line {
		d.setStamp(is.Stamp)
	}
	// The peer may be a new second Primary that does not know of the first one yet.
	joins := !was.Is(peerreport.Leads) && d.leaders()&^p.conn.node() != 0 && d.cluster.stamp.Line == is.Stamp.Line
	if !goesOn && !two && !joins || !is.Is(peerreport.Feeds) {
		d.cluster.follows = false // We have to establish again that our disk has the Primary's data.
	}
	beside := d.cluster.leads && is.Writers&d.c.self() != 0 && (d.disk != state.UpToDate || is.Is(peerreport.Feeds))
	isNext := d.succeeds(is.Shown, d.shownOrOwn(), p.conn.peer) && !isDrawnByOther(is.Shown, d.shownOrOwn(), is.Writers, p.conn.peer)
	if beside && (isNext || p.goesOnFromOurs(is.Shown)) || d.cluster.follows && isNext {
		p.followGeneration(is.Shown, uuid.Same(is.Gen, is.Shown))
	}
}

// followGeneration moves on to a generation that the peer has begun. onDisk says whether the peer's own disk
// has that generation.
func (p *PeerDevice) followGeneration(next uint64, onDisk bool) {
	d, leader := p.dev, p.exchange().peerUUIDs
	if !onDisk {
		leader = nil
	}
	d.cluster.askedAt = d.c.now // Our followers have yet to store the generation, so their timeout starts again.
	was := d.gens.Follow(next, d.disk == state.UpToDate)
	if d.disk == state.UpToDate {
		d.advance(next, leader)
		if d.cluster.leads {
			d.showUntilStored(was)
		}
		d.c.expireDiscards()
	}
}

// showUntilStored makes a Primary report gen as the generation that its applications have seen, until its disk has
// stored the next generation.
func (d *Device) showUntilStored(gen uint64) {
	if d.gens.ShowUntilStored(gen) {
		d.store.Sync(func(bool) { d.gens.SuccessorStored(gen) })
	}
}
