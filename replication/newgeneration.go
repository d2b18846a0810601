package replication

import (
	"cmp"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file begins the generations of a cluster. Before a Primary answers a write that some node does not get,
// it begins a new generation, and waits until all followers have that generation on disk.
// cluster.NewGeneration decides each step.

// beginGenerationIfDue starts a new generation if one is due, and reports whether a generation is being begun, by this
// call or an earlier one. A new generation is due when a node that will not get the next write may have the present one.
func (d *Device) beginGenerationIfDue() (isUnderWay bool) {
	c := d.c
	if d.place.stage == cluster.Idle && d.newUUID && c.role == state.Primary && d.mayGoOnAlone() {
		d.place.stage = cluster.Wanted
		d.superHold++
		c.markRulesDue()
	}
	return d.place.stage != cluster.Idle
}

// continueNewGeneration takes the beginning of a new generation to its next stage, if it is ready for that.
func (d *Device) continueNewGeneration() {
	pl := &d.place
	if pl.stage == cluster.Idle {
		return
	}
	facts := d.newGenerationFacts()
	switch facts.Next() {
	case cluster.Ask:
		pl.stage, pl.next, d.ledger.fresh = cluster.Asking, 0, 0
		if d.hasSecondPrimary() {
			pl.next = d.nextGeneration()
		}
		d.askMembers()
		d.pingKernels()
	case cluster.Draw:
		d.ledger.fresh = pl.next
		if !d.mayBeNext(pl.next) {
			d.ledger.fresh = d.nextGeneration()
		}
		d.c.markRulesDue()
	case cluster.Begin:
		d.beginGeneration()
	case cluster.AskWitnesses:
		d.witnessSettled(d.ids.Exposed, d.c.cfg.NodeID)
		pl.stage, d.seen = cluster.Witnessing, 0
		d.askMembers()
	case cluster.Cancel:
		d.newUUID = false
		d.endNewGeneration()
	case cluster.Withdraw:
		d.withdrawGeneration(d.seen)
		d.endNewGeneration()
	case cluster.Repeat:
		d.newUUID = true
		d.endNewGeneration()
	case cluster.Finish:
		d.noteOwnGeneration()
		d.endNewGeneration()
	case cluster.GiveUp:
		d.endNewGeneration()
	}
}

// withdrawGeneration takes applications back to the generation before the exposed one, in which no write was answered.
// The exposed one may be on a disk that is away, so it is begun again before the next write.
func (d *Device) withdrawGeneration(before uint64) {
	d.unseen, d.newUUID = d.ids.Exposed, true
	d.ids.Expose(before)
}

// newGenerationFacts collects what decides the next step toward a new generation.
func (d *Device) newGenerationFacts() cluster.NewGeneration {
	pl := &d.place
	return cluster.NewGeneration{Stage: pl.stage, Leads: pl.leads, MayGoOn: d.mayGoOnAlone(),
		AnyLacks:        d.anyLacks(),
		MustPropose:     d.hasSecondPrimary() && !d.mayBeNext(pl.next),
		AwaitsRecord:    d.awaitsSuccessor(),
		HasDrawn:        d.mayBeNext(d.ledger.fresh),
		AwaitsAnswers:   pl.awaitsFollowers || d.anyMember((*PeerDevice).holdsUp),
		Stable:          d.generationIsStable(),
		OnGoodDisk:      d.disk == state.UpToDate || d.peerServes(),
		NeedsWitnesses:  d.needsWitnesses() || d.recorded(),
		AwaitsWitnesses: d.anyMember((*PeerDevice).isNoWitnessYet) || d.awaitsConfirmation(),
		HasSuccessor:    d.recorded() && d.successor() != 0,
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

// refused notes that a follower could not do a write or flush. Its disk is no longer UpToDate, but the
// refusal travels on the control stream and may overtake the state that says so. The request therefore
// waits for a new generation, and the peer counts as lacking data until it has said where it stands.
func (p *PeerDevice) refused(r *Request) {
	if d := p.dev; d.c.isCluster() && r.op != OpRead && p.disk == state.UpToDate && p.conn.sendsStandings() {
		d.newUUID = true
		p.exchange().serial++
		d.c.markRulesDue()
	}
}

// lags reports whether a peer that follows us has yet to store our generation.
func (p *PeerDevice) lags() bool {
	theirs := p.peerStanding()
	return p.disk == state.UpToDate && !(theirs.Is(standing.Firm) && p.dev.ids.MayExpose(theirs.Gen))
}

// goodPeersAreUnstored reports whether some peers' disks are UpToDate, but none of them would have that state and its
// generation after a power cut. Our own disk must not give way to them yet.
func (d *Device) goodPeersAreUnstored() bool {
	return d.peerServes() && !d.anyMember(func(p *PeerDevice) bool {
		theirs := p.peerStanding()
		return p.disk == state.UpToDate && theirs.Is(standing.Firm)
	})
}

// aheadOfFollowers reports whether our disk may be the only good one after a power cut, because a peer has yet to
// store a new generation or the end of its resync.
func (d *Device) aheadOfFollowers() bool {
	return d.place.stage == cluster.Storing || d.goodPeersAreUnstored() || d.anyMember(func(p *PeerDevice) bool {
		s := &p.exchange().heard
		kin, _ := p.kin()
		return s.Is(standing.Follows) && (kin == uuid9.Newer || !s.Is(standing.Firm))
	})
}

// endNewGeneration ends the beginning of a generation, and releases the requests that waited for it.
func (d *Device) endNewGeneration() {
	d.place.stage, d.place.next, d.seen = cluster.Idle, 0, 0
	d.superHold--
	d.c.releaseHeld()
	d.c.markRulesDue()
}

// beginGeneration begins a new generation for us and all followers. If an earlier attempt may have reached a
// peer that has been lost since, it begins that same generation again, and notes that another one is due. So
// each generation descends from the one before it.
func (d *Device) beginGeneration() {
	next := d.place.next
	if d.recorded() {
		next = d.successor()
	} else if !d.mayBeNext(next) {
		next = d.nextGeneration()
	}
	d.newUUID = d.leftOver() != 0 || d.recorded() && next != d.ledger.fresh
	d.enterGeneration(next)
}

// enterGeneration takes our disk to the generation next, and tells the followers to store it too.
func (d *Device) enterGeneration(next uint64) {
	c := d.c
	d.place.next = 0
	d.place.stage, d.place.askedAt, d.seen, d.unseen = cluster.Storing, c.now, d.ids.Exposed, 0
	d.ids.Expose(next)
	if d.disk == state.UpToDate {
		d.advance(next, nil)
	}
	d.forgetAcksLeftBehind()
	c.startEpoch()
	for p := range d.members() {
		switch {
		case p.conn.sendsStandings():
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

// leftOver returns a successor of our generation that may be on some disks but has no writes, or 0 if there
// is none.
func (d *Device) leftOver() uint64 {
	if d.unseenIsNext() {
		return d.unseen
	}
	return d.generationToFinish()
}

// nextGeneration returns the generation to begin: one that is left over from an earlier attempt, or else a
// new one.
func (d *Device) nextGeneration() uint64 {
	return cmp.Or(d.leftOver(), uuid9.Child(d.ids.Exposed, int(d.c.cfg.NodeID), d.c.random()))
}

// mayBeNext reports whether gen can still be our next generation.
func (d *Device) mayBeNext(gen uint64) bool {
	if left := d.leftOver(); left != 0 {
		return gen == left
	}
	return gen != 0 && uuid9.IsChild(gen, d.ids.Exposed, int(d.c.cfg.NodeID))
}

// advance moves our disk on to the generation next. leader, if not nil, has the generations of the Primary
// that began it.
func (d *Device) advance(next uint64, leader *uuid9.Said) {
	t := d.generations()
	t.Advance(next, leader, d.c.random)
	d.keepGenerations(t)
	for _, p := range d.peerDevices() {
		if p != nil && !p.followsBesideTwoPrimaries() {
			p.dirtyInSameGeneration = false // The generations now show which disk is newer.
		}
	}
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StCurrentUUID, Vol: int(d.vol), Conn: -1, Why: "new current UUID"})
	d.store.Sync(nil)
}

// beginForcedGeneration begins a new generation on a disk that an administrator has declared UpToDate.
func (d *Device) beginForcedGeneration() {
	d.advance(d.c.random(), nil)
	d.restamp(standing.Counted)
	d.place.knownCurrent = true
	d.forceKernels()
}

// This part has a follower move on to the generation that its Primary has begun.

// followLeader decides whether we still follow a Primary, and moves on to a generation that it has begun.
// goesOn says whether we know of every write that the Primary made since its previous standing.
func (p *PeerDevice) followLeader(was, is *standing.Standing, goesOn bool) {
	d := p.dev
	// With two Primaries, each one counts the writes of both in its own order, so their counts may differ.
	two := was.Is(standing.Leads) && was.Stamp.Line == is.Stamp.Line && was.Writers != p.conn.node() || is.Writers != p.conn.node()
	if two && d.place.follows && is.Writers == p.conn.node() && d.place.stamp.Line == is.Stamp.Line {
		d.setStamp(is.Stamp)
	}
	// The peer may be a new second Primary that does not know of the first one yet.
	joins := !was.Is(standing.Leads) && d.leaders()&^p.conn.node() != 0 && d.place.stamp.Line == is.Stamp.Line
	if !goesOn && !two && !joins || !is.Is(standing.Feeds) {
		d.place.follows = false // We have to establish again that our disk has the Primary's data.
	}
	beside := d.place.leads && is.Writers&d.c.self() != 0 && (d.disk != state.UpToDate || is.Is(standing.Feeds))
	isNext := d.succeeds(is.Shown, d.shownOrOwn(), p.conn.peer) && !isDrawnByOther(is.Shown, d.shownOrOwn(), is.Writers, p.conn.peer)
	if beside && (isNext || p.goesOnFromOurs(is.Shown)) || d.place.follows && isNext {
		p.followGeneration(is.Shown, uuid.Same(is.Gen, is.Shown))
	}
}

// followGeneration moves on to a generation that the peer has begun. onDisk says whether the peer's own disk
// has that generation.
func (p *PeerDevice) followGeneration(next uint64, onDisk bool) {
	d, leader := p.dev, p.exchange().said
	if !onDisk {
		leader = nil
	}
	d.place.askedAt = d.c.now // Our followers have yet to store the generation, so their time-out starts again.
	if d.place.stage == cluster.Storing && d.disk != state.UpToDate {
		d.seen = next // The peers' disks had our own new generation before this one began, so we can no longer fall back.
	}
	was := d.ids.Exposed
	d.ids.Expose(next)
	if d.disk == state.UpToDate {
		d.advance(next, leader)
		if d.place.leads {
			d.showUntilStored(was)
		}
		d.c.expireDiscards()
	}
}

// showUntilStored makes a Primary report gen as the generation that its applications have seen, until its disk has
// stored the next generation. Otherwise, if the daemon died in between, the next daemon would refuse the disk as too
// old.
func (d *Device) showUntilStored(gen uint64) {
	if d.seen != 0 {
		return
	}
	d.seen = gen
	d.store.Sync(func(bool) {
		if d.seen == gen && d.place.stage != cluster.Storing {
			d.seen = 0
		}
	})
}
