package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/quorum"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has what a Primary does when the network cannot keep up (on-congestion). Either it disconnects,
// or it pulls ahead: it tells the peer which blocks it misses instead of sending them, and resyncs them once
// the peer has caught up.

// maybePullAhead applies the congestion policy before a write is sent. Mirrors maybe_pull_ahead.
func (p *PeerDevice) maybePullAhead() {
	net, d, c := &p.conn.net, p.dev, p.dev.c
	if net.OnCongestion == OCBlock || !p.conn.knowsAhead() || d.disk != state.UpToDate || !p.mayPullAhead() {
		return
	}
	if !p.congested() {
		if net.Protocol != ProtocolC && p.isFilledTo(4) {
			c.endEpochForRoom() // Writes count until their epoch is stable, so an open epoch would pass for congestion.
		}
		return
	}
	if p.isNeededForQuorum() {
		return
	}
	// Resync answers are still in flight. Their resync may have ended, if applications wrote its last blocks.
	if p.traffic.Serving() > 0 {
		p.draining = true
		return
	}
	c.startEpoch()
	if net.OnCongestion == OCDisconnect {
		p.conn.giveUp(state.CauseCongested, "congested")
		return
	}
	c.request("congested", func(s *resource.State) { p.of(s).Move(state.Ahead) })
}

// mayPullAhead reports whether the peer has our data, except for blocks that both nodes know to be out of
// sync.
func (p *PeerDevice) mayPullAhead() bool {
	switch p.repl {
	case state.Established:
		return p.disk == state.UpToDate
	case state.SyncSource, state.PausedSyncS:
		return true
	}
	return false
}

// isNeededForQuorum reports whether applying the congestion policy would cost a volume its quorum. Writes then wait for
// the link instead. Without quorum they would wait longer, and congest the link again when they are resent.
func (p *PeerDevice) isNeededForQuorum() bool {
	d := p.dev
	if !d.c.countsVotes() || !d.quorate {
		return false
	}
	if p.conn.net.OnCongestion == OCDisconnect {
		return slices.ContainsFunc(d.c.vols, func(v *Device) bool { return v.quorate && !v.quorateAmong(^p.conn.node()) })
	}
	votes := d.votes(^nodes.Set(0), 0)
	if i := slices.Index(votes, quorum.UpToDate); i >= 0 && p.vote(true, false) == quorum.UpToDate {
		votes[i] = quorum.Present // The order of votes means nothing.
	}
	return !d.quorateBy(votes)
}

func (p *PeerDevice) congested() bool { return p.isFilledTo(1) }

// isFilledTo reports whether the unstable writes have reached 1/parts of congestion-fill or congestion-extents.
func (p *PeerDevice) isFilledTo(parts int) bool {
	net, s := &p.conn.net, p.dev.store
	return net.CongFill != 0 && p.inFlight*unit.Sector(parts) >= net.CongFill || s.IsOpen() && s.ExtentsHeld()*parts >= int(net.CongExtents)
}

// servesNoResync reports whether the peer's resync requests have to wait. If a resync block were on its way
// while we keep a write to that block from the target, the block would wrongly count as in sync when it
// arrives. So we go Ahead only when no resync block is in flight, and answer no request until we are the
// source again.
func (p *PeerDevice) servesNoResync() bool {
	p.draining = p.draining && p.mayPullAhead() && p.congested()
	return p.draining || p.repl == state.Ahead || p.repl == state.StartingSyncS && p.conn.targetLeadsResync()
}

// wentAhead tells the peer that we are Ahead, after the barrier of the last epoch that it gets. The peer
// becomes Behind.
func (p *PeerDevice) wentAhead() {
	p.aheadUntil, p.draining = 0, false
	if p.conn.usable() {
		p.dev.c.startEpoch()
		p.dev.c.closeEpochs()
		p.sendState()
		p.newGeneration9()
	}
}

// newGeneration9 begins a new generation in a pair of DRBD 9's dialect, when we start to keep writes from the peer. The
// next handshake would otherwise take the equal generations for equal data.
func (p *PeerDevice) newGeneration9() {
	if own := p.gen(); p.conn.comparesAllGenerations() && !p.dev.c.isCluster() && p.dev.gens.HasOurs(&own) {
		p.dev.newCurrentFor(p.dev.lacking()|nodes.Of(int(p.conn.peer)), p.dev.c.random(), p.dev.tellUUIDs)
	}
}
