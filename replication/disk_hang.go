package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/state"
)

// This file drops a disk that hangs, so that one sick disk cannot stop the volume (rule HungDisk). That is done only in
// a volume with a record, the value by which the nodes agree on their Primary. Each node monitors its own disk, and
// says in its status report when the disk has completed nothing for a while. Only the Primary acts on that, so two
// disks that hang together cannot both be given up. A comparison is a read for a scrub or a repair (compare.go).
//
// The invariant: a disk is dropped after hangTimeout only if something has waited for it all that time, and it has done
// no part of any work. Nothing waits for the read of a comparison, which may be busy with a bad sector.

// These times are in ns.
const (
	hangTimeout           = 5e9   // A disk hangs when it has had work and has completed nothing for so long.
	comparisonHangTimeout = 60e9  // The timeout instead, while the disk's only work is the reads of comparisons.
	workingPause          = 1e9   // A replacement disk counts as working if it is idle, or has completed I/O within this time.
	hangReview            = 250e6 // While a disk hangs and stays in use, the Primary checks at this interval whether it can drop it.

	firstHangBackoff = 10e9   // A peer whose disk has hung for the second time is kept away for this long.
	maxHangBackoff   = 320e9  // That time doubles with each further hang, up to this one.
	hangsExpire      = 3600e9 // After so long without a hang, the earlier ones no longer count.
)

// diskWatch tracks the progress of our disk. It is reset at each attach.
type diskWatch struct {
	completions, seen uint32 // How many I/Os have ended, now and at the last check.
	since             int64  // Since then the disk has had work and has completed nothing. It is 0 while the disk is idle.
	comparisonReads   int    // How many of the I/Os in flight are reads of comparisons.
	onlyComparisons   bool   // The disk has had only the reads of comparisons from since on.
	hangs             bool
	isGivenUp         bool  // The shell has been asked to give the disk up.
	reviewAt          int64 // When leaveHungDisks is to run again, or 0.
}

// watchDisk notes the progress of our disk. It runs at the end of each Ready, when all new I/O has been issued.
func (d *Device) watchDisk() {
	w, now := &d.watch, d.c.now
	if w.completions != w.seen || w.since == 0 || w.onlyComparisons && !w.hangs && !d.servesOnlyComparisons() {
		w.seen, w.since = w.completions, 0
		if d.local > 0 || d.store.IsWriting() {
			w.since, w.onlyComparisons = now, d.servesOnlyComparisons()
		}
	}
	if w.since != 0 && !w.hangs {
		d.c.wake(max(w.hangsAt(), now+1))
	}
}

// servesOnlyComparisons reports whether the disk's only work is the reads of comparisons, for which nothing waits.
// Those of a lost peer do not qualify, because a failover and the next connection wait for them.
func (d *Device) servesOnlyComparisons() bool {
	return d.watch.comparisonReads > 0 && d.watch.comparisonReads == int(d.local) && !d.store.IsWriting() && d.c.orphansDone()
}

// countComparison counts the start or the end of a comparison's I/O. A search for holes reads no sector, so it is
// ordinary work.
func (w *diskWatch) countComparison(kind compare.Kind, n int) {
	if kind != compare.Holes {
		w.comparisonReads += n
	}
}

// watchEndOfComparison must be called before the localDone of a comparison's I/O. It keeps a failed read from counting
// as progress while other work waits. Otherwise a drive that retries one bad sector after the other could keep
// applications waiting without a limit.
func (d *Device) watchEndOfComparison(kind compare.Kind, errno int32) {
	w := &d.watch
	if errno != 0 && kind != compare.Holes && (int(d.local) > w.comparisonReads || d.store.IsWriting()) {
		w.completions--
	}
	w.countComparison(kind, -1)
}

// hangsAt returns from when a disk that has work counts as hung, unless it completes some.
func (w *diskWatch) hangsAt() int64 {
	if w.onlyComparisons {
		return w.since + comparisonHangTimeout
	}
	return w.since + hangTimeout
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

// anyDiskHangs reports whether one of our disks hangs. Our status reports say that for all volumes, because the writes
// of a connection end together.
func (c *Core) anyDiskHangs() bool {
	return slices.ContainsFunc(c.vols, func(d *Device) bool { return d.watch.hangs })
}

// saysDiskHangs reports whether the peer says that one of its disks hangs.
func (p *PeerDevice) saysDiskHangs() bool { return p.exchange().heard.Says(peerreport.Hangs) }

// hasWorkingDisk reports whether our disk is good, and has done all its work or is doing it.
func (d *Device) hasWorkingDisk() bool {
	w := &d.watch
	return d.disk == state.UpToDate && (w.since == 0 || w.completions != w.seen || d.c.now < w.since+workingPause)
}

// hasWorkingDisk reports whether the peer's disk is UpToDate and keeps up with our requests.
func (p *PeerDevice) hasWorkingDisk() bool {
	n := p.conn
	return p.isGoodCopy() && !p.leaving && !p.saysDiskHangs() && !p.lags() && (n.ackWaiters == 0 || n.c.now < n.session.WaitingSince()+workingPause)
}

func (d *Device) reachesWorkingDisk() bool {
	return d.hasWorkingDisk() || d.anyMember((*PeerDevice).hasWorkingDisk)
}

// leaveHungDisks makes the only Primary go on without a disk that hangs, if another UpToDate disk works and quorum
// survives. If an administrator has chosen timeouts, those apply instead.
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

// peerHangs is the backoff for a peer that a Primary has dropped because its disk hung. It lasts as long as the peer is
// configured.
type peerHangs struct {
	lastAt       int64
	nextBackoff  int64 // How long the peer is kept away after its next hang.
	backoffUntil int64 // Until then we do not connect to it, or 0.
}

// add notes a hang. The first one causes no backoff, and each further one doubles it.
func (h *peerHangs) add(now int64) {
	if now > h.lastAt+hangsExpire {
		h.nextBackoff = 0
	}
	h.lastAt, h.backoffUntil = now, now+h.nextBackoff
	h.nextBackoff = min(max(2*h.nextBackoff, firstHangBackoff), maxHangBackoff)
}

// backoffTimer ends the time for which a peer is kept away. It does so at once if we need the peer, or are no longer
// Primary. It returns the next deadline, or 0.
func (n *Connection) backoffTimer() int64 {
	c, h := n.c, &n.hangs
	if h.backoffUntil != 0 && (c.now >= h.backoffUntil || c.noQuorum || !c.inUse() || !every(c.vols, (*Device).hasData)) {
		h.backoffUntil = 0
		n.reconnect()
	}
	return h.backoffUntil
}
