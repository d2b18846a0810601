package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// disconnect ends a connection, with the peer's agreement where it is there to
// ask. Mirrors conn_try_disconnect.
func (c *Core) disconnect(cmd *Command) {
	n := c.connOf(cmd.Peer)
	if n == nil {
		c.reply(cmd.ID, state.SSUnknownError, fmt.Sprintf("no connection to node %d", cmd.Peer))
		return
	}
	n.refused = false // whatever the peer has, we are to go on without it
	if n.state == state.StandAlone {
		c.reply(cmd.ID, state.SSAlreadyStandAlone, "")
		return
	}
	if len(n.leaving) > 0 {
		c.reply(cmd.ID, state.SSInTransientState, "a disconnect is under way")
		return
	}
	if cmd.Force || !n.usable() {
		n.leaving = append(n.leaving, cmd.ID)
		n.leave("disconnect")
		return
	}
	rv := c.states().MayDisconnect(int(n.idx))
	if !rv.OK() && rv != state.SSPrimaryNOP {
		c.reply(cmd.ID, rv, "")
		return
	}
	w := wish{kind: wantDisconnect, outdatesPeer: rv == state.SSPrimaryNOP}
	switch { // Only a node that is outdated by the disconnect drops out of the count of voters.
	case !c.countsVotes():
	case c.role != n.role:
		w.outdatesSelf, w.outdatesPeer = n.role == state.Primary, c.role == state.Primary
	case c.role == state.Secondary && n.ours():
		w.outdatesSelf, w.outdatesPeer = n.disksAreOld()
	}
	if n.nine() && n.net.Fencing != FPDontCare && n.role == state.Primary && c.role != state.Primary {
		w.outdatesSelf = true // a no does not say why
	}
	n.prepareLeave(func() {
		if !n.usable() || len(n.leaving) > 0 {
			c.disconnect(cmd) // The connection has ended in the meantime.
			return
		}
		c.askDisconnect(n, cmd, w)
	})
}

func (c *Core) askDisconnect(n *Connection, cmd *Command, w wish) {
	c.agree(n, nil, w, func(rv state.RV) {
		switch {
		case rv.OK() || !n.usable():
			n.leaving = append(n.leaving, cmd.ID)
			n.agreedDown = n.agreedDown || rv.OK()
			n.link.peerPledged = n.link.peerPledged || rv.OK() && w.outdatesPeer
			if (w.outdatesPeer || w.outdatesSelf) && rv.OK() {
				c.request("disconnect", func(s *resource.State) {
					n.pds(func(p *PeerDevice) {
						if w.outdatesSelf && p.dev.disk > state.Outdated && !c.inUse() {
							p.dev.of(s).Move(state.Outdated)
						}
						if w.outdatesPeer && p.disk > state.Outdated {
							p.of(s).Disk = state.Outdated
						}
					})
				})
			}
			n.leave("disconnect")
		case rv == state.SSPrimaryNOP && !w.outdatesPeer && !w.outdatesSelf:
			c.askDisconnect(n, cmd, wish{kind: wantDisconnect, outdatesSelf: true})
		case n.indispensable():
			c.reply(cmd.ID, state.SSNoUpToDateDisk, "")
		default:
			c.reply(cmd.ID, state.SSCWFailedByPeer, "")
		}
	})
}

// leave ends a connection at an administrator's word.
func (n *Connection) leave(why string) {
	if n.state == state.Disconnecting {
		return
	}
	if n.state.Lost() || n.state == state.Unconnected || !n.running {
		n.want, n.wantWhy = state.StandAlone, why
		if !n.running {
			n.lifeAfter()
		}
		return
	}
	n.giveUp(why)
	n.refused = false
}

// onConnDown ends a connection: both streams are closed and nothing of them is
// in flight. Mirrors conn_disconnect.
func (c *Core) onConnDown(ev *Event) {
	n := c.conns[ev.Conn]
	if n == nil {
		return
	}
	n.running, n.up, n.chunks, n.pingWait, n.pingSent = false, false, 0, nil, 0
	to := n.broken(ev)
	c.request(ev.Why, func(s *resource.State) { n.of(s).Move(to) })
	n.pds(func(p *PeerDevice) { p.dropSeqWait() })
	n.conflictAt = 0
	c.orphanPeerReqs(n)
	n.flushReceived()
	n.in.reset()
	n.pds(func(p *PeerDevice) {
		p.rs.stop()
		p.rs.reqs = p.rs.reqs[:0]
		p.rs.sectOut, p.rs.inFlight = 0, 0
		p.send, p.recv = bitmapSender{}, bitmapReceiver{}
		p.asked, p.news, p.resizing = asked{}, sizeNews{}, false
		p.dev.peerResized(p)
	})
	c.connectionLost(n)
	if n.nine() {
		n.mourn9()
	}
	if n.wish != nil {
		n.answered(state.SSUnknownError)
	}
	for _, d := range c.vols {
		d.ids.Forget(int(n.peer))
		if d.attached() {
			d.meta.writeBitmap(nil)
			d.meta.sync(nil)
		}
	}
	if c.cfg.Options.Quorum.Nodes != 0 {
		c.becomeCluster() // it may have been set at level 101
	}
	n.disconnected()
	n.lifeAfter()
}

// flushReceived has the last writes of a lost peer made stable before it is met again. By DRBD 9's
// rules we are the source of a Primary that crashed, which forgets its activity log for that.
func (n *Connection) flushReceived() {
	if !n.nine() || n.c.cluster.is || n.in.idle() {
		return
	}
	for _, d := range n.c.vols {
		n.held++
		n.c.when(func() bool { return n.orphans == 0 }, func() {
			d.meta.syncData(func(bool) {
				n.held--
				n.c.kick = true
				n.reconnect()
			})
		})
	}
}

// broken is the state that a connection passes which ended without our doing.
func (n *Connection) broken(ev *Event) state.Conn {
	if n.state != state.Connecting && n.state != state.Connected {
		return n.state
	}
	switch ev.Down {
	case DownEOF:
		return state.BrokenPipe
	case DownProtocol:
		return state.ProtocolError
	case DownRefused:
		n.want = state.StandAlone
		n.refused = n.refused || n.c.resuming
		return state.Disconnecting
	}
	return state.NetworkFailure
}

// lifeAfter goes on after a connection ended: it is tried again, or not.
func (n *Connection) lifeAfter() {
	c := n.c
	if n.want == state.StandAlone || n.state == state.Disconnecting {
		c.request(n.wantWhy, func(s *resource.State) {
			if n.state != state.StandAlone {
				n.of(s).Move(state.Disconnecting)
				n.of(s).Move(state.StandAlone)
			}
		})
		n.discardOnce = false
		ids := n.leaving
		n.leaving = nil
		for _, id := range ids {
			c.reply(id, state.SSSuccess, "")
		}
		return
	}
	c.request("try again", func(s *resource.State) { n.of(s).Move(state.Unconnected) })
	n.reconnect()
}

// disconnected runs the handler of that name when a connection that was up has ended,
// and before it is tried again: its state says why.
func (n *Connection) disconnected() {
	if n.mourned != n.session {
		n.mourned = n.session
		n.c.out.Handler = append(n.c.out.Handler, n.handler("disconnected"))
	}
}
