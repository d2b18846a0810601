package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file votes on the transactions of other nodes, and carries out their results. A transaction is the two-phase
// commit by which all nodes agree on a state change in DRBD 9's dialect (state_transaction.go). Package twopc calls
// tryChange for each prepare. The vote Later means that we cast the real vote afterwards, with Decide, and Retry asks
// the initiator to try again.

// tryChange returns our vote on a change that another node has prepared.
func (c *Core) tryChange(m *twopc.Message) twopc.Vote {
	if m.Change.Resize.Is {
		return c.tryResize(m)
	}
	v := twopc.Vote{Kind: twopc.Yes}
	if self := nodes.Of(int(c.cfg.NodeID)); c.inUse() || c.electing > 0 {
		v.Primaries, v.Weak = self, c.weakNodesWith(m.Initiator)
	}
	if d := c.device(m.Change.Volume); d != nil && d.pendingInvalidations > 0 && m.Change.Request().Want == twopc.WantDetach {
		v.Kind = twopc.No // The other nodes still count our disk as good.
		return v
	}
	n := c.connOf(uint8(m.Initiator))
	if !c.concerns(n, m) {
		if c.invalidatesLastGoodDisk(m) {
			v.Kind = twopc.No
		}
		return v // The change is between other nodes.
	}
	if m.Change.Link == twopc.Connects {
		n.introduce9()
		v.Kind = twopc.Later
		return v
	}
	w := m.Change.Request()
	if rival := c.joiningPrimary(); w.Want == twopc.WantPrimary && rival != nil {
		rival.checkAlive() // If that Primary is dead, we must notice it before the candidate tries again.
		v.Kind = twopc.No
		return v
	}
	if w.Want == twopc.WantPrimary && n.mustAskOpeners() {
		prepare := *m
		n.askOpenersForVote(m.ID, func() { // Our vote waits until the shell has checked whether a device is open.
			c.transactions().Decide(c.tryChange(&prepare).Kind)
			c.runTransactionOutput()
		})
		v.Kind = twopc.Later
		return v
	}
	if w.Want == twopc.WantDisconnect && n.deferDisconnect() {
		v.Kind = twopc.Retry
		return v
	}
	c.forChangedVolumes(n, m.Change.Volume, func(p *PeerDevice) {
		if !p.mayGrant(w).OK() {
			v.Kind = twopc.No
		} else if w.Want == twopc.WantFullSyncSource && n.decidesResyncsItself() {
			p.peerRepl = uint8(state.Established) // The peer's states from now on belong to this resync.
		}
	})
	if v.Kind == twopc.Yes && w.Want == twopc.WantPrimary {
		n.link.mayBePrimary = true
	}
	if v.Kind == twopc.Yes && w.OutdatesPeer && c.isCluster() {
		v.Kind = twopc.Later
		n.persistOutdated(m.ID)
	} else if v.Kind == twopc.Yes && w.Want == twopc.WantDisconnect && n.dropsVoters(w) {
		v.Kind = twopc.Later
		id := m.ID
		n.prepareLeave(w, func() {
			if c.drbd9.twoPC.Votes().ID == id {
				c.transactions().Decide(twopc.Yes)
				c.mayProceed = true
			}
		})
	}
	return v
}

// invalidatesLastGoodDisk reports whether a change between two other nodes would overwrite the last good disk that
// our applications can use.
func (c *Core) invalidatesLastGoodDisk(m *twopc.Message) (needs bool) {
	target := m.Initiator
	switch m.Change.Request().Want {
	case twopc.WantFullSyncTarget:
	case twopc.WantFullSyncSource:
		target = m.Change.Target
	default:
		return false
	}
	if n := c.connOf(uint8(target)); n != nil {
		c.forChangedVolumes(n, m.Change.Volume, func(p *PeerDevice) { needs = needs || !c.states().PeerMayDetach(p.at()).OK() })
	}
	return needs
}

// concerns reports whether a change applies to our connection n to its initiator. n may be nil.
func (c *Core) concerns(n *Connection, m *twopc.Message) bool {
	if n == nil || m.Change.Target != twopc.NoNode && m.Change.Target != int(c.cfg.NodeID) {
		return false
	}
	return n.usable() && (n.link.joined || m.Change.Link == twopc.Connects) || !c.isCluster()
}

// forChangedVolumes calls f for the connection's peer device of the given volume, or for all of them if volume is
// wire.VolumeNone.
func (c *Core) forChangedVolumes(n *Connection, volume uint16, f func(*PeerDevice)) {
	n.eachPeerDevice(func(p *PeerDevice) {
		if volume == wire.VolumeNone || volume == p.dev.vol {
			f(p)
		}
	})
}

// mayGrant checks whether we would make the change that the peer requests for a volume. Anything that happens
// between this check and the commit is treated as if it had happened right after the commit.
func (p *PeerDevice) mayGrant(w twopc.Request) state.RV {
	s := p.dev.c.states()
	vol, conn := p.at()
	switch w.Want {
	case twopc.WantPrimary:
		if p.dev.c.readerInWay(p.conn) {
			return state.SSPrimaryReader
		}
		if p.hidesNewerDisk() {
			return state.SSPrimaryNOP
		}
		return s.PeerMayPromote(conn)
	case twopc.WantFullSyncSource, twopc.WantFullSyncTarget:
		if p.dev.pendingInvalidations > 0 {
			return state.SSInTransientState // Our disk is about to be invalidated, so it cannot be a source.
		}
		return s.MayFullSync(vol, conn, w.Want == twopc.WantFullSyncTarget)
	case twopc.WantVerify:
		return s.MayVerify(vol, conn)
	case twopc.WantDetach:
		return s.PeerMayDetach(vol, conn)
	case twopc.WantDisconnect:
		return s.PeerMayDisconnect(conn, w.OutdatesSelf, w.OutdatesPeer)
	}
	return state.SSSuccess
}

// applyCommittedChange applies a change of another node that has been committed.
func (c *Core) applyCommittedChange(m *twopc.Message) {
	n := c.connOf(uint8(m.Initiator))
	if !c.concerns(n, m) {
		return
	}
	switch w := m.Change.Request(); m.Change.Link {
	case twopc.Connects:
		n.joined()
	case twopc.Disconnects:
		if c.peerDisconnects(n, w).OK() {
			n.peerLeftInOrder()
		}
	default:
		if len(c.vols) == 0 && (w.Want == twopc.WantPrimary || w.Want == twopc.WantSecondary) {
			n.takeRole(state.Role(wire.StateWord(m.Change.Value).Role()))
		}
		c.forChangedVolumes(n, m.Change.Volume, func(p *PeerDevice) {
			said := p.peerRepl
			p.expectFullSync9(w.Want == twopc.WantFullSyncSource)
			if n.decidesResyncsItself() {
				p.peerRepl = said // A kernel may announce the start of the resync before its commit.
			}
			if rv := p.grant(w); !rv.OK() && (w.Want == twopc.WantFullSyncSource || w.Want == twopc.WantFullSyncTarget) && !c.isCluster() {
				n.connectAnew("a resync that was agreed on can't begin here: connecting anew")
			}
		})
	}
}

// peerLeftInOrder ends a connection that the peer leaves in order. The peer closes the streams, and we ignore whatever
// arrives until then.
func (n *Connection) peerLeftInOrder() {
	primary := n.noteOrderlyDisconnect()
	n.session.End()
	n.c.request("peer disconnects", func(s *resource.State) { n.of(s).Move(state.TearDown) })
	n.c.out.Conn = append(n.c.out.Conn, ConnOp{ConnStop, n.idx, "the peer disconnects"})
	n.leftPrimary(primary)
}

// leftPrimary outdates our disks if left is true, which means that a Primary goes on without us. left is always false
// in a pair of urbd nodes, where only a fencing policy outdates a disk here.
func (n *Connection) leftPrimary(left bool) {
	c := n.c
	if !left || c.role == state.Primary {
		return
	}
	if c.isCluster() && c.countsVotes() && !n.persistsOutdated() {
		for _, d := range c.vols {
			d.cluster.excludedBy |= n.node() // A kernel excludes us without waiting for us to persist Outdated; see cluster.Departure.
			d.askForReports()
		}
	}
	c.request("left a Primary", func(s *resource.State) {
		for _, d := range c.vols {
			if d.disk > state.Outdated {
				d.of(s).Move(state.Outdated)
			}
		}
	})
}

// peerTransactionAborted handles the abort of another node's transaction.
func (c *Core) peerTransactionAborted(m *twopc.Out) {
	n := c.connOf(uint8(m.Initiator))
	if n != nil && m.Change.Link == twopc.Connects && n.link.refused.stands() {
		n.giveUp(n.link.refused.cause, n.link.refused.why)
	} else if m.Why == twopc.Retry && m.Change.Link == twopc.Connects && c.concerns(n, &m.Message) && n.usable() {
		// The peer may believe that the connection was made.
		n.fail(state.Timeout, state.CauseTimeout, "the peer did not tell how connecting has ended")
	}
}
