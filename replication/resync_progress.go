package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/state"
)

// This file does the bookkeeping of a resync and of an online verify: when it begins and ends, and how far
// it has got.

// startResync begins the bookkeeping of a resync. from is the replication state before it.
func (p *PeerDevice) startResync(from state.Repl) {
	c := p.dev.c
	byOffer := c.isCluster() && p.conn.sendsReports()
	p.rs = transfer.StartResync(p.rs, transfer.Start{Now: c.now, Blocks: p.weight(), ByChecksum: p.repl.IsTarget() && p.usesCSums(),
		IsOffered: byOffer && from == state.WFBitMapS})
	if byOffer {
		p.traffic.Overtake(transfer.Span{End: p.dev.size}) // The acks of an earlier resync say nothing about the bits of this one.
	}
	if p.repl.IsSource() && p.traffic.Serving() > 0 && !c.isCluster() && p.conn.usable() {
		p.rs.AwaitOldRefusals()
		p.conn.afterPing(p.rs.OldRefusalsArrived)
	}
}

// usesCSums reports whether we, as the target of a new resync, request blocks by checksum. Mirrors
// use_checksum_based_resync.
func (p *PeerDevice) usesCSums() bool {
	net := &p.conn.net
	if isCRC(net.CsumsAlg) && !p.conn.toleratesStrongAlg() {
		return false
	}
	return net.CsumsAlg != "" && p.conn.knowsChecksums() && (!net.CsumsCrash || p.dev.crashed)
}

// resyncMoved updates the bookkeeping when a resync starts, pauses or continues.
func (p *PeerDevice) resyncMoved(from, to state.Repl) {
	if !from.Syncing() {
		p.startResync(from)
	}
	if to == state.PausedSyncS || to == state.PausedSyncT {
		p.rs.Pause(p.dev.c.now)
	} else {
		p.rs.Continue(p.dev.c.now)
	}
}

// verifyMoved updates the bookkeeping when a verify starts or ends.
func (p *PeerDevice) verifyMoved(was, is state.Repl) {
	d := p.dev
	if is.Verifying() {
		p.ov = transfer.StartVerify(p.ov, is == state.VerifyT, d.bits(), d.c.now)
		if p.announcesVerify() {
			p.sendState()
		}
		return
	}
	p.reportDifference(p.ov.EndRun())
	p.ov.End(d.bits(), p.firstOpenVerified())
	d.c.dropVerify(p)
	if was == state.VerifyS && p.conn.usable() || p.announcesVerify() {
		p.sendState() // The peer does not know our stop sector, and must be told of the end.
	}
}

// announcesVerify reports whether we tell the peer when we enter and leave a verify. In a cluster each node evaluates
// the other's disk by itself, so one may leave the verify for a reason that the other does not see.
func (p *PeerDevice) announcesVerify() bool {
	return p.dev.c.isCluster() && p.conn.usable() && p.conn.sendsReports()
}

// dropVerify forgets the blocks of a verify that has ended. Those that our disk is reading end with that read.
func (c *Core) dropVerify(p *PeerDevice) {
	for i := range c.preqs.reqs {
		r := c.preqs.reqs[i]
		if !r.used || r.p != p || r.orphan {
			continue
		}
		switch r.kind {
		case prOVRequest:
			p.traffic.Answered(r.sectors())
			c.freePeerReq(r)
		case prOVResult:
			c.freePeerReq(r)
		}
	}
}

func (p *PeerDevice) reportAsSource() { p.traceResyncDone("source", state.CauseNone) }

func (p *PeerDevice) reportAsTarget() {
	cause := state.CauseTargetSynced
	if p.rs.Failed() > 0 {
		cause = state.CauseTargetLacksBlocks
	}
	p.traceResyncDone("target", cause)
}

// traceResyncDone traces the figures of a resync that ended.
func (p *PeerDevice) traceResyncDone(as string, cause state.Cause) {
	c := p.dev.c
	s := p.rs.Progress(c.now, p.weight())
	ms := max((c.now-s.Started-s.Paused)/1e6, 1)
	c.out.Trace = append(c.out.Trace, Transition{Kind: StSyncDone, Vol: int(p.dev.vol), Conn: int(p.conn.idx), Cause: cause,
		Why: fmt.Sprintf("Resync done as %s (total %d.%03d sec; paused %d sec; %d K/sec), %d blocks failed",
			as, ms/1000, ms%1000, s.Paused/1e9, s.Total*4*1000/uint64(ms), s.Failed)})
	if p.rs.IsByChecksum() || s.Equal > 0 {
		c.out.Trace = append(c.out.Trace, Transition{Kind: StSyncDone, Vol: int(p.dev.vol), Conn: int(p.conn.idx),
			Why: fmt.Sprintf("%d %% had equal checksums, eliminated: %dK; transferred %dK total %dK",
				100*s.Equal/max(s.Total, 1), s.Equal*4, (s.Total-min(s.Total, s.Equal))*4, s.Total*4)})
	}
}

// reportDifference traces a run of blocks in which a verify has found differences, unless it is empty.
func (p *PeerDevice) reportDifference(run transfer.Span) {
	if c := p.dev.c; run.End > 0 {
		p.sendFindingToThirdNodes(run.From, run.End)
		c.out.Trace = append(c.out.Trace, Transition{Kind: StOutOfSync, Vol: int(p.dev.vol), Conn: int(p.conn.idx),
			Why: fmt.Sprintf("Out of sync: start=%d, size=%d (sectors)", run.From, run.End-run.From)})
	}
}
