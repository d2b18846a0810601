package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// From level 110 on a cluster agrees on a change by a transaction, package twopc: all say
// whether they would make it, then all make it, or nobody does.

// transactions is our part in them, as of now.
func (c *Core) transactions() *twopc.Node {
	t := &c.nine.two
	t.Self, t.Near, t.Timeout = int(c.cfg.NodeID), c.near9(), int64(c.cfg.Options.TwoPCTimeout)*1e8
	return t
}

// ask9 begins a transaction about a wish, as soon as no other runs.
func (a *agreement) ask9() {
	c, n := a.n.c, a.n
	c.when(func() bool { return n.wish != a || c.nine.free() }, func() {
		if n.wish != a || !n.usable() {
			return // the connection has gone, and the wish with it
		}
		ch := a.w.change9(int(n.peer))
		if a.p != nil && a.w.kind != wantPrimary && a.w.kind != wantSecondary {
			ch.Volume = a.p.dev.vol
		}
		vote := twopc.Yes
		pledges := a.w.outdatesSelf && c.cluster.is
		if a.w.kind == wantSecondary || pledges {
			vote = twopc.Later
		}
		c.begin9(a, nil, ch, vote)
		if pledges {
			n.pledgeOutdated(c.nine.two.Tally().ID)
		}
	})
}

// begin9 begins a transaction.
func (c *Core) begin9(a *agreement, meets *Connection, ch twopc.Change, vote twopc.Kind) {
	c.nine.mine, c.nine.meets = a, meets
	own := twopc.Vote{Kind: vote}
	primary := c.inUse() || c.electing > 0 // when it is made
	if a != nil && (a.w.kind == wantPrimary || a.w.kind == wantSecondary) {
		primary = a.w.kind == wantPrimary
	}
	if primary {
		own.Primaries = nodes.Of(int(c.cfg.NodeID))
		own.Weak = c.weakBeside(max(ch.Target, 0))
	}
	c.transactions().Begin(c.now, uint32(c.random())|1, ch, own)
	c.kick = true
}

// change9 is what a wish is called in a transaction.
func (w wish) change9(peer int) twopc.Change {
	ch := twopc.Change{Volume: wire.VolumeNone, Target: twopc.NoNode}
	if w.kind == wantSecondary {
		ch.Mask, ch.Value = uint32(wire.StateRole), uint32(wire.StateWord(0).WithRole(uint8(state.Secondary)))
		return ch
	}
	if w.kind == wantAttach {
		ch.Mask, ch.Value = uint32(wire.StateDisk), uint32(wire.StateWord(0).WithDisk(uint8(state.Negotiating)))
		return ch
	}
	mask, value := w.words84()
	switch w.kind {
	case wantFullSyncSource, wantFullSyncTarget:
		if w.byBitmap {
			value = value.WithConn(value.Conn() + uint8(state.WFBitMapS-state.StartingSyncS))
		}
	case wantDetach:
		value = value.WithDisk(uint8(state.Detaching))
	case wantPrimary:
		if w.raises {
			value = value.WithDisk(uint8(state.UpToDate))
		}
	case wantDisconnect:
		ch.Link = twopc.Disconnects
		if w.outdatesSelf {
			value = value.WithDisk(uint8(state.Outdated))
		}
		if w.outdatesPeer {
			value = value.WithPDsk(uint8(state.Outdated))
		}
	}
	if mask&wire.StateConn != 0 {
		ch.Target = peer
	}
	ch.Mask, ch.Value = uint32(mask), uint32(value)
	return ch
}

// lost9 takes a connection that broke out of the transactions.
func (c *Core) lost9(conn ConnIndex) {
	n := c.conns[conn]
	if n == nil || !n.nine() {
		return
	}
	n.link = link9{met: n.link.met}
	n.pds(func(p *PeerDevice) { p.talk = nil })
	c.transactions().Lost(c.now, int(n.peer))
	c.lastVote9()
	c.kick = true
}

// weakBeside are the nodes that lack what we write as Primary, once we are connected to one more; none
// if we have no data to write to.
func (c *Core) weakBeside(node int) nodes.Set {
	if c.cluster.is && !slices.ContainsFunc(c.vols, (*Device).hasData) {
		return 0
	}
	return ^(c.near9() | c.self() | nodes.Of(node))
}
