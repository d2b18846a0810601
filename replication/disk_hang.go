package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/look"
	"github.com/urbd/urbd/replication/state"
)

// This file leaves a disk behind that hangs (rule 40). Each node with a record watches its own disk, and says in its
// standing when that has completed nothing for a while. Only the Primary acts on that, so two disks that hang together
// cannot both be given up.
//
// The invariant: a disk is left behind after hangPatience only if something has waited for it all that time, and it has
// done no part of any work. Nothing waits for the read of a look, which may be busy with a bad sector.

// These times are in ns.
const (
	hangPatience     = 5e9   // A disk hangs when it has had work and has completed nothing for so long.
	lookHangPatience = 60e9  // That time holds instead while all its work are the reads of looks.
	workingPause     = 1e9   // A disk that is to replace it has done its work, or has completed some within this time.
	hangReview       = 250e6 // While a disk hangs and stays, the Primary looks so often whether it can go on without it.

	firstRest   = 10e9   // A peer whose disk has hung for the second time is kept away for so long.
	longestRest = 320e9  // That time doubles with each further hang, up to this one.
	hangsExpire = 3600e9 // After so long without a hang, the earlier ones no longer count.
)

// diskWatch is what we have seen of the progress of our disk. It is made anew at each attach.
type diskWatch struct {
	completions, seen uint32 // How many I/Os have ended, now and when we last looked.
	since             int64  // Since then the disk has had work and has completed nothing. It is 0 while the disk is idle.
	lookReads         int    // How many of the I/Os in flight are reads of looks.
	onlyLooks         bool   // The disk has had no other work from since on.
	hangs             bool
	isGivenUp         bool  // The shell has been asked to give the disk up.
	reviewAt          int64 // When leaveHungDisks is to run again, or 0.
}

// watchDisk notes the progress of our disk. It runs at the end of each Ready, when all new I/O has been issued.
func (d *Device) watchDisk() {
	w, now := &d.watch, d.c.now
	if w.completions != w.seen || w.since == 0 || w.onlyLooks && !w.hangs && !d.servesOnlyLooks() {
		w.seen, w.since = w.completions, 0
		if d.local > 0 || d.store.IsWriting() {
			w.since, w.onlyLooks = now, d.servesOnlyLooks()
		}
	}
	if w.since != 0 && !w.hangs {
		d.c.wake(max(w.hangsAt(), now+1))
	}
}

// servesOnlyLooks reports whether the disk has work for which nothing waits. A fail-over and the next connection do wait
// for the looks of a peer that is lost.
func (d *Device) servesOnlyLooks() bool {
	return d.watch.lookReads > 0 && d.watch.lookReads == int(d.local) && !d.store.IsWriting() && d.c.orphansDone()
}

// countLook counts the begin or the end of a look's I/O. A look for holes reads no sector, so it is ordinary work.
func (w *diskWatch) countLook(kind look.Kind, n int) {
	if kind != look.Holes {
		w.lookReads += n
	}
}

// watchEndOfLook comes before the localDone of a look's I/O. A failed look is no progress for other work that waits. Otherwise
// a drive that retries one bad sector after the other could keep applications waiting without a limit.
func (d *Device) watchEndOfLook(kind look.Kind, errno int32) {
	w := &d.watch
	if errno != 0 && kind != look.Holes && (int(d.local) > w.lookReads || d.store.IsWriting()) {
		w.completions--
	}
	w.countLook(kind, -1)
}

// hangsAt returns from when a disk that has work counts as hung, unless it completes some.
func (w *diskWatch) hangsAt() int64 {
	if w.onlyLooks {
		return w.since + lookHangPatience
	}
	return w.since + hangPatience
}

// onDiskProgress counts a part of a long operation like a completion.
func (c *Core) onDiskProgress(ev *Event) {
	if d := c.device(ev.Vol); d != nil {
		d.watch.completions++
	}
}

// hangTimer has the rules run when our disk begins or ceases to hang. It returns the next deadline, or 0.
func (d *Device) hangTimer() int64 {
	w, now := &d.watch, d.c.now
	hangs := d.recorded() && w.since != 0 && w.completions == w.seen && now >= w.hangsAt()
	if hangs != w.hangs || w.reviewAt != 0 && now >= w.reviewAt {
		w.hangs, w.reviewAt = hangs, 0
		d.c.markRulesDue()
	}
	return w.reviewAt
}

// anyDiskHangs reports whether one of our disks hangs. Our standings say that for all volumes, because the writes of a
// connection end together.
func (c *Core) anyDiskHangs() bool {
	return slices.ContainsFunc(c.vols, func(d *Device) bool { return d.watch.hangs })
}

// saysDiskHangs reports whether the peer says that one of its disks hangs.
func (p *PeerDevice) saysDiskHangs() bool { return p.exchange().heard.Says(standing.Hangs) }

// hasWorkingDisk reports whether our disk is good, and has done all its work or is doing it.
func (d *Device) hasWorkingDisk() bool {
	w := &d.watch
	return d.disk == state.UpToDate && (w.since == 0 || w.completions != w.seen || d.c.now < w.since+workingPause)
}

// hasWorkingDisk reports the same of the peer's disk.
func (p *PeerDevice) hasWorkingDisk() bool {
	n := p.conn
	return p.isGoodCopy() && !p.leaving && !p.saysDiskHangs() && !p.lags() && (n.ackWaiters == 0 || n.c.now < n.session.WaitingSince()+workingPause)
}

func (d *Device) reachesWorkingDisk() bool {
	return d.hasWorkingDisk() || d.anyMember((*PeerDevice).hasWorkingDisk)
}

// leaveHungDisks makes the only Primary go on without a disk that hangs, if another good one works and quorum survives.
// Time-outs that an administrator has chosen hold instead.
func (d *Device) leaveHungDisks() {
	c, w := d.c, &d.watch
	if !d.recorded() || !c.inUse() || d.leaders() != 0 {
		return
	}
	stays := false
	switch {
	case !w.hangs || w.isGivenUp || d.conf.DiskTimeout != 0:
	case d.anyMember((*PeerDevice).hasWorkingDisk) && d.keepsQuorumWithoutDisk():
		w.isGivenUp = true
		c.out.Trace = append(c.out.Trace, Transition{Kind: StDiskHangs, Vol: int(d.vol), Conn: -1,
			Why: "it has completed nothing for 5 seconds, so the volume goes on with the disks of its peers"})
	default:
		stays = true
	}
	for p := range d.members() {
		switch n := p.conn; {
		case !p.saysDiskHangs() || !n.net.hasDefaultTimeouts() || !p.wantsData() && !p.isGoodCopy():
		case every(c.vols, (*Device).reachesWorkingDisk) && c.keepsQuorumWithout(n.node()):
			n.hangs.add(c.now)
			n.fail(state.Timeout, state.CauseTimeout, "the peer's disk has completed nothing for 5 seconds")
		default:
			stays = true
		}
	}
	if stays && w.reviewAt == 0 {
		w.reviewAt = c.now + hangReview
	}
}

// keepsQuorumWithoutDisk reports whether the volume would keep its quorum if we lost our disk.
func (d *Device) keepsQuorumWithoutDisk() bool {
	votes := d.votes(^nodes.Set(0), 0)
	votes[0] = cluster.OwnVote(state.Diskless, d.client)
	return d.quorateBy(votes)
}

// peerHangs remembers how often a Primary has dropped a peer for its disk. It lasts as long as the peer is configured.
type peerHangs struct {
	lastAt     int64
	nextRest   int64 // How long the peer is kept away after its next hang.
	restsUntil int64 // Until then we do not connect to it, or 0.
}

func (h *peerHangs) add(now int64) {
	if now > h.lastAt+hangsExpire {
		h.nextRest = 0
	}
	h.lastAt, h.restsUntil = now, now+h.nextRest
	h.nextRest = min(max(2*h.nextRest, firstRest), longestRest)
}

// restTimer ends the time for which a peer is kept away. That is at once if we need the peer, or are no longer Primary.
// It returns the next deadline, or 0.
func (n *Connection) restTimer() int64 {
	c, h := n.c, &n.hangs
	if h.restsUntil != 0 && (c.now >= h.restsUntil || c.noQuorum || !c.inUse() || !every(c.vols, (*Device).hasData)) {
		h.restsUntil = 0
		n.reconnect()
	}
	return h.restsUntil
}
