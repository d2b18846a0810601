package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// This file is what a writer does when the network does not keep up: it pulls
// ahead, tells the peer what it misses instead of sending it, and synchronises
// that when the peer has caught up; or it disconnects.

// maybePullAhead looks at a congested connection before a write is sent. Mirrors
// maybe_pull_ahead.
func (p *PeerDevice) maybePullAhead() {
	net, d, c := &p.conn.net, p.dev, p.dev.c
	if net.OnCongestion == OCBlock || p.conn.version < 96 || d.disk != state.UpToDate || !p.mayPullAhead() || !p.congested() {
		return
	}
	if p.rs.inFlight > 0 { // maybe of a resync that has ended: an application wrote the last blocks
		p.draining = true
		return
	}
	c.startEpoch()
	if net.OnCongestion == OCDisconnect {
		p.conn.giveUp("congested")
		return
	}
	c.request("congested", func(s *resource.State) { p.of(s).Move(state.Ahead) })
}

// mayPullAhead tells whether the peer has what we have, but for bits that both
// nodes know.
func (p *PeerDevice) mayPullAhead() bool {
	switch p.repl {
	case state.Established:
		return p.disk == state.UpToDate
	case state.SyncSource, state.PausedSyncS:
		return true
	}
	return false
}

func (p *PeerDevice) congested() bool {
	net, al := &p.conn.net, p.dev.al
	return net.CongFill != 0 && p.inFlight >= net.CongFill || al != nil && al.Used() >= int(net.CongExtents)
}

// servesNoResync tells whether resync requests have to wait: a block that is on
// its way to the target when a write is kept from it would be called in sync when
// it arrives. So the writer goes Ahead when nothing is on its way, and answers
// nothing until it is source again.
func (p *PeerDevice) servesNoResync() bool {
	p.draining = p.draining && p.mayPullAhead() && p.congested()
	return p.draining || p.repl == state.Ahead || p.repl == state.StartingSyncS && p.conn.nine()
}

// wentAhead tells the peer, after the last barrier of what it gets. It becomes
// Behind.
func (p *PeerDevice) wentAhead() {
	p.aheadUntil, p.draining = 0, false
	if p.conn.usable() {
		p.dev.c.startEpoch()
		p.dev.c.closeEpochs()
		p.sendState()
		p.newGeneration9()
	}
}

// newGeneration9 begins a generation that a peer lacks from which writes are kept from now on: when
// they meet anew, equal ones would pass for equal data.
func (p *PeerDevice) newGeneration9() {
	if own := p.gen(); p.conn.nine() && !p.dev.c.cluster.is && p.dev.ids.HasOurs(&own) {
		p.dev.newCurrentFor(p.dev.lacking()|nodes.Of(int(p.conn.peer)), p.dev.c.random(), p.dev.tellUUIDs)
	}
}
