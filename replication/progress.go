package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file does the bookkeeping of a resync and of an online verify: when it begins and ends, and how far
// it has got.

// start begins the bookkeeping of a resync.
func (s *resync) start(p *PeerDevice) {
	entering := s.entering
	s.renew(p.weight(), p.dev.c.now)
	s.active, s.entering = true, entering
	s.csums = p.repl.IsTarget() && p.usesCSums()
	if p.dev.c.isCluster() && p.conn.sendsStandings() {
		s.answers.overtake(0, p.dev.size) // The acks of an earlier resync say nothing about the bits of this one.
	}
	if p.repl.IsSource() && s.inFlight > 0 && !p.dev.c.isCluster() && p.conn.usable() {
		s.awaitLeftovers(p)
	}
}

// awaitLeftovers keeps a resync source from counting refusals as failures until a ping has been answered. It is
// called if the resync begins while blocks of an earlier resync are unacknowledged. The target refused those blocks
// when it lost its disk. The refusals travel on the control stream, so they may arrive after the target's new
// bitmap. They are not failures of this resync, and all of them come before the answer to the ping. If a block
// really fails meanwhile, the target reports that at the end.
func (s *resync) awaitLeftovers(p *PeerDevice) {
	began := s.started
	s.leftovers = true
	p.conn.afterPing(func() {
		if s.started == began {
			s.leftovers = false
		}
	})
}

// renew resets the bookkeeping for a resync or a verify of total bits. It keeps the requests of an earlier
// one, because they may still be answered.
func (s *resync) renew(total uint64, now int64) {
	s.pace.Restart()
	*s = resync{reqs: s.reqs, pace: s.pace, sectOut: s.sectOut, inFlight: s.inFlight, answers: s.answers, total: total, started: now, next: now}
	s.speed.Start(now, total)
}

// stop ends the bookkeeping. Requests that are still in flight are dropped when they finish.
func (s *resync) stop() {
	s.active, s.finishing = false, false
}

// usesCSums reports whether we, as the target of a new resync, request blocks by checksum. Mirrors
// use_checksum_based_resync.
func (p *PeerDevice) usesCSums() bool {
	net := &p.conn.net
	return net.CsumsAlg != "" && p.conn.knowsChecksums() && (!net.CsumsCrash || p.dev.crashed)
}

// resyncMoved updates the bookkeeping when a resync starts, pauses or continues.
func (p *PeerDevice) resyncMoved(from, to state.Repl) {
	s, now := &p.rs, p.dev.c.now
	if !from.Syncing() {
		markedSinceOffer := s.marked && from == state.WFBitMapS && p.dev.c.isCluster() && p.conn.sendsStandings()
		s.start(p)
		s.marked = markedSinceOffer // The target may have stored its bitmap before it heard of those bits.
	}
	if to == state.PausedSyncS || to == state.PausedSyncT {
		s.pausedAt = now
		return
	}
	if s.pausedAt != 0 {
		s.paused += now - s.pausedAt
		s.pausedAt, s.next, s.pos = 0, now, 0
	}
}

// stopResync ends a resync while the connection stays up. The target's open requests are still answered, but
// the answers are marked stale. Applications may have written since, and the target may even have detached
// its disk and started the next resync.
func (p *PeerDevice) stopResync() {
	p.rs.stop()
	for _, idx := range p.rs.reqs {
		if r := p.dev.c.preqs.reqs[idx]; r.kind == prRequest || r.kind == prRSWrite || p.dev.c.isCluster() {
			r.stale = true
		}
	}
}

// verifyMoved updates the bookkeeping when a verify starts or ends.
func (p *PeerDevice) verifyMoved(was, is state.Repl) {
	o, d := &p.ov, p.dev
	if is.Verifying() {
		*o = verify{active: true, start: o.from, pos: o.from, from: o.from, stop: o.stop}
		if is == state.VerifyT {
			o.start, o.pos = 0, 0
		}
		p.verifyFrom(o.start)
		if p.announcesVerify() {
			p.sendState()
		}
		return
	}
	if left := unit.Bit(o.left); o.left > 0 && left <= d.bits() {
		o.from = (d.bits() - left).Sector()
	} else {
		o.from = 0
	}
	p.reportDifference(0, 0)
	o.active = false
	d.c.dropVerify(p)
	if was == state.VerifyS && p.conn.usable() || p.announcesVerify() {
		p.sendState() // The peer does not know our stop sector, and must be told of the end.
	}
}

// announcesVerify reports whether we tell the peer when we enter and leave a verify. In a cluster each node judges
// the other's disk by itself, so one may leave the verify for a reason that the other does not see.
func (p *PeerDevice) announcesVerify() bool {
	return p.dev.c.isCluster() && p.conn.usable() && p.conn.sendsStandings()
}

// verifyFrom starts the bookkeeping of a verify. Mirrors set_ov_position.
func (p *PeerDevice) verifyFrom(at unit.Sector) {
	p.ov.left = uint64(p.dev.bits() - unit.BitOf(at))
	p.rs.renew(p.ov.left, p.dev.c.now)
}

// dropVerify forgets the blocks of a verify that has ended.
func (c *Core) dropVerify(p *PeerDevice) {
	for i := range c.preqs.reqs {
		r := c.preqs.reqs[i]
		if !r.used || r.p != p || r.orphan {
			continue
		}
		switch r.kind {
		case prOVRequest:
			p.rs.sectOut -= uint64(r.sectors())
			c.freePeerReq(r)
		case prOVResult:
			c.freePeerReq(r)
		case prOVRead, prOVCompare:
			r.stale = true
		}
	}
	p.ov.open = 0
}

// togo returns how many bits a resync or a verify has left.
func (p *PeerDevice) togo() uint64 {
	if p.repl.Verifying() {
		return p.ov.left
	}
	return p.weight()
}

// rate returns the speed of the last seconds in KiB/s and the time left in ns,
// -1 while unknown.
func (s *resync) rate(p *PeerDevice, now int64) (kib uint64, left int64) {
	rest := p.togo()
	return s.speed.Rate(now, rest-min(rest, s.failed))
}

// report traces the figures of a resync that ended.
func (p *PeerDevice) report(as string) {
	s, c := &p.rs, p.dev.c
	ms := max((c.now-s.started-s.paused)/1e6, 1)
	c.out.Trace = append(c.out.Trace, Transition{Kind: StSyncDone, Vol: int(p.dev.vol), Conn: int(p.conn.idx),
		Why: fmt.Sprintf("Resync done as %s (total %d.%03d sec; paused %d sec; %d K/sec), %d blocks failed",
			as, ms/1000, ms%1000, s.paused/1e9, s.total*4*1000/uint64(ms), s.failed)})
	if s.csums || s.same > 0 {
		c.out.Trace = append(c.out.Trace, Transition{Kind: StSyncDone, Vol: int(p.dev.vol), Conn: int(p.conn.idx),
			Why: fmt.Sprintf("%d %% had equal checksums, eliminated: %dK; transferred %dK total %dK",
				100*s.same/max(s.total, 1), s.same*4, (s.total-min(s.total, s.same))*4, s.total*4)})
	}
}

// endRunAt traces the present run of differences if the block that follows it has turned out equal.
func (p *PeerDevice) endRunAt(equal unit.Sector) {
	if equal == p.ov.end {
		p.reportDifference(0, 0)
	}
}

// reportDifference collects adjacent differences into runs, and traces each run once. A run is traced when a
// difference arrives that does not continue it, or when n is 0. Mirrors ov_out_of_sync_print.
func (p *PeerDevice) reportDifference(from, n unit.Sector) {
	o, c := &p.ov, p.dev.c
	if n > 0 && o.end > 0 && from == o.end {
		o.end += n
		return
	}
	if o.end > 0 {
		p.tellThirdsOfFinding(o.run, o.end)
		c.out.Trace = append(c.out.Trace, Transition{Kind: StOutOfSync, Vol: int(p.dev.vol), Conn: int(p.conn.idx),
			Why: fmt.Sprintf("Out of sync: start=%d, size=%d (sectors)", o.run, o.end-o.run)})
	}
	o.run, o.end = from, 0
	if n > 0 {
		o.end = from + n
	}
}
