package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
)

// This file ends a connection, on command or because it broke, and decides whether to connect again. The core never
// closes a socket itself: it asks the shell, the code that does its I/O, and cleans up in onConnDown when both streams
// are closed. After fail and connectAnew the connection is tried again. After giveUp and leave it stays StandAlone
// until an administrator connects it.

// disconnect ends a connection on command. It asks the peer first, unless the command is forced or the peer
// is not connected. Mirrors conn_try_disconnect.
func (c *Core) disconnect(cmd *Command) {
	n := c.connOf(cmd.Peer)
	if n == nil {
		c.reply(cmd.ID, state.SSUnknownError, "no connection to "+c.nameOf(cmd.Peer))
		return
	}
	n.refused = false // The administrator wants us to go on without the peer, whatever data it has.
	if n.state == state.StandAlone {
		c.reply(cmd.ID, state.SSAlreadyStandAlone, "")
		return
	}
	if len(n.leaving) > 0 {
		c.reply(cmd.ID, state.SSInTransientState, "a disconnect is under way")
		return
	}
	if !cmd.Force && n.isJoining() && !c.drbd9.free() {
		// The running transaction may yet complete the connection, which then has to end in order.
		c.when(func() bool { return !n.isJoining() || c.drbd9.free() }, func() { c.disconnect(cmd) })
		return
	}
	if cmd.Force || !n.usable() || n.isJoining() {
		n.leaving = append(n.leaving, cmd.ID)
		n.leave()
		return
	}
	rv := c.states().MayDisconnect(int(n.idx))
	if !rv.OK() && rv != state.SSPrimaryNOP {
		c.reply(cmd.ID, rv, "")
		return
	}
	w := twopc.Request{Want: twopc.WantDisconnect, OutdatesPeer: rv == state.SSPrimaryNOP, Stays: cmd.Stays && c.hasRecord()}
	switch { // Only a node that the disconnect outdates is excluded from quorum.
	case !c.countsVotes():
		w.OutdatesSelf = n.givesUpData()
	case c.role != n.role:
		w.OutdatesSelf, w.OutdatesPeer = n.role == state.Primary, c.role == state.Primary
	case c.role == state.Secondary && n.persistsOutdated():
		w.OutdatesSelf, w.OutdatesPeer = n.disksAreOld()
	}
	if n.usesTransactions() && n.net.Fencing != FPDontCare && n.role == state.Primary && c.role != state.Primary {
		// A refusal in a transaction does not give its reason, so we offer to be outdated from the start.
		w.OutdatesSelf = true
	}
	n.prepareLeave(w, func() {
		if !n.usable() || len(n.leaving) > 0 {
			c.disconnect(cmd) // The connection has ended in the meantime.
			return
		}
		c.askDisconnect(n, cmd, w)
	})
}

// askDisconnect asks the peer to agree to the disconnect, and acts on the answer.
func (c *Core) askDisconnect(n *Connection, cmd *Command, w twopc.Request) {
	peerWas := n.role
	c.agree(n, nil, w, func(rv state.RV) {
		_, peerIsOld := n.disksAreOld()
		switch {
		case rv.OK() || !n.usable():
			n.leaving = append(n.leaving, cmd.ID)
			if rv.OK() {
				n.session.AgreeToEnd()
			}
			n.link.peerPersistsOutdated = n.link.peerPersistsOutdated || rv.OK() && w.OutdatesPeer
			if (w.OutdatesPeer || w.OutdatesSelf) && rv.OK() {
				c.request("disconnect", func(s *resource.State) {
					n.eachPeerDevice(func(p *PeerDevice) {
						if w.OutdatesSelf && p.dev.disk > state.Outdated && !c.inUse() {
							p.dev.of(s).Move(state.Outdated)
						}
						if w.OutdatesPeer && p.disk > state.Outdated {
							p.of(s).Disk = state.Outdated
						}
					})
				})
			}
			n.leave()
		case w.OutdatesSelf && peerWas == state.Primary && n.role == state.Secondary:
			c.disconnect(cmd) // The peer has been demoted in the meantime.
		case rv == state.SSPrimaryNOP && !w.OutdatesPeer && !w.OutdatesSelf:
			c.askDisconnect(n, cmd, twopc.Request{Want: twopc.WantDisconnect, OutdatesSelf: true})
		case w.OutdatesPeer && c.role == state.Secondary && n.persistsOutdated() && !peerIsOld:
			w.OutdatesPeer = false // The peer's disk has become good since we asked.
			c.askDisconnect(n, cmd, w)
		case n.indispensable():
			c.reply(cmd.ID, state.SSNoUpToDateDisk, "")
		default:
			c.reply(cmd.ID, state.SSCWFailedByPeer, "")
		}
	})
}

// leave ends a connection for good, because an administrator has asked for that.
func (n *Connection) leave() {
	const why = "disconnect"
	if n.state == state.Disconnecting {
		return
	}
	if n.state.Lost() || n.state == state.Unconnected || !n.running {
		n.want, n.wantCause, n.wantWhy = state.StandAlone, state.CauseDisconnect, why
		if !n.running {
			n.reconnectOrStandAlone()
		}
		return
	}
	n.giveUp(state.CauseDisconnect, why)
	n.refused = false
}

// onConnDown cleans up after a connection whose streams are closed and have no I/O in flight. Mirrors
// conn_disconnect.
func (c *Core) onConnDown(ev *Event) {
	n := c.conns[ev.Conn]
	if n == nil {
		return
	}
	n.session.End()
	n.running, n.chunks = false, 0
	isFailedHandshake := n.state != state.Connecting && n.want == state.Connecting && !n.link.joined
	to, cause, why := n.stateAfterBreak(ev), ev.Cause, ev.Why
	if n.awaitsCloseAfterRefusal() {
		to, cause, why = state.Disconnecting, n.wantCause, n.wantWhy
	}
	c.requestFor(cause, why, func(s *resource.State) { n.of(s).Move(to) })
	n.eachPeerDevice(func(p *PeerDevice) { p.endSeqWait() })
	c.orphanPeerReqs(n)
	n.flushReceived()
	n.in.reset()
	n.eachPeerDevice(func(p *PeerDevice) {
		p.traffic, p.send, p.recv = transfer.Traffic{}, bitmapSender{}, bitmapReceiver{}
		p.asked, p.deferred, p.resizing = asked{}, deferredResize{}, false
		p.dev.peerResized(p)
	})
	c.connectionLost(n)
	if n.usesDagtags() {
		n.noteLostWriter9()
	}
	if n.pendingChange != nil {
		n.answered(state.SSUnknownError)
	}
	for _, d := range c.vols {
		d.gens.Forget(int(n.peer))
		if d.attached() {
			d.store.WriteBitmap(nil)
			n.storeStateAfterLoss(d)
		}
	}
	if c.cfg.Options.Quorum.Nodes != 0 {
		c.becomeCluster() // The quorum option may have been set while the connection was at level 101.
	}
	if isFailedHandshake && c.isReplaced() {
		c.pauseAsReplacedPrimary()
	}
	n.disconnected()
	n.reconnectOrStandAlone()
}

// replacedPause is how long a replaced Primary begins no connection after a handshake has failed, in ns.
const replacedPause = 5e9

// pauseAsReplacedPrimary keeps us from connecting to any peer for a while, or until we are demoted. We are a Primary
// that the other nodes have replaced by promoting one of theirs. Each handshake is a transaction of the whole cluster,
// and ours fail as long as we are Primary. Without a pause they could keep the other nodes from being promoted or
// demoted (rule KeepConnecting).
func (c *Core) pauseAsReplacedPrimary() {
	c.connectPauses++
	c.whenOrAt(c.now+replacedPause, func() bool { return !c.isReplaced() }, func() {
		c.connectPauses--
		for _, n := range c.connections() {
			if n != nil {
				n.reconnect()
			}
		}
	})
}

// storeStateAfterLoss writes the superblock when the connection has ended. A Secondary of a cluster waits for that
// write before it connects again, if the lost peer still counts as a writer or the state of our disk is not stored
// yet. The reason is that the peer may have dropped us because our disk hangs. We would otherwise follow the peer
// again at once, and its requests would wait for the same disk once more.
func (n *Connection) storeStateAfterLoss(d *Device) {
	owes := d.cluster.writers.Has(int(n.peer)) || !d.stateIsOnDisk()
	if !owes || n.c.inUse() || !n.c.isCluster() {
		d.store.Sync(nil)
		return
	}
	d.store.Sync(n.holdReconnect())
}

// flushReceived makes the last writes of a lost peer stable before we connect to it again. There are two reasons. The
// peer no longer waits for their barrier acks, so its next flush would not cover them. And if the peer has crashed as
// Primary, DRBD 9's rules make us its resync source, after which its activity log no longer covers those writes.
func (n *Connection) flushReceived() {
	if n.in.idle() {
		return
	}
	for _, d := range n.c.vols {
		if !d.mustFlush() {
			continue
		}
		release := n.holdReconnect()
		n.c.when(func() bool { return n.orphans == 0 }, func() { d.store.FlushData(release) })
	}
}

// holdReconnect keeps us from connecting to the peer until release has been called. The hold belongs to the peer's
// node-id, because an administrator may remove this connection and make a new one in the meantime.
func (n *Connection) holdReconnect() (release func(bool)) {
	c, peer := n.c, n.peer
	c.reconnectHolds[peer]++
	return func(bool) {
		c.reconnectHolds[peer]--
		c.mayProceed = true
		if present := c.connOf(peer); present != nil {
			present.reconnect()
		}
	}
}

// awaitsCloseAfterRefusal reports whether a connect has been refused, and the peer was asked to close the
// connection. Its end is then no failure, and has the refusal as its reason.
func (n *Connection) awaitsCloseAfterRefusal() bool {
	return n.state == state.Connected && n.want == state.StandAlone && n.usesTransactions() && !n.link.joined
}

// stateAfterBreak returns the state that a connection goes through when it has ended without our doing.
func (n *Connection) stateAfterBreak(ev *Event) state.Conn {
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

// reconnectOrStandAlone decides what follows the end of a connection: it becomes StandAlone, or is tried again.
func (n *Connection) reconnectOrStandAlone() {
	c := n.c
	if n.want == state.StandAlone || n.state == state.Disconnecting {
		c.requestFor(n.wantCause, n.wantWhy, func(s *resource.State) {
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

// disconnected runs the handler of that name once for each connection that was up and has ended. It runs
// before the connection is tried again, while its state still shows why it ended.
func (n *Connection) disconnected() {
	if n.session.ReportEnd() {
		n.c.out.Handler = append(n.c.out.Handler, n.handler("disconnected"))
	}
}

// This part ends a connection on our own decision, and starts the next attempt.

// start asks the shell to connect the two streams.
func (n *Connection) start(why string) {
	n.running, n.wasOnlyConnection = true, n.c.peersConfigured() == 1
	n.want = state.Connecting
	n.c.out.Conn = append(n.c.out.Conn, ConnOp{ConnStart, n.idx, why})
}

// fail drops the connection because of something that the peer did or failed to do. The connection is then
// tried again. to is one of the states that a broken connection passes through. Mirrors
// conn_request_state(NS(conn, C_PROTOCOL_ERROR)) and similar calls.
func (n *Connection) fail(to state.Conn, cause state.Cause, why string) {
	if !n.running || n.state == state.Disconnecting || n.state.Lost() {
		return
	}
	n.session.End()
	n.c.requestFor(cause, why, func(s *resource.State) { n.of(s).Move(to) })
	n.c.out.Conn = append(n.c.out.Conn, ConnOp{ConnDrop, n.idx, why})
}

// connectAnew drops a connection on which nothing has failed, because only another handshake can settle something.
func (n *Connection) connectAnew(why string) { n.fail(state.NetworkFailure, state.CauseReconnect, why) }

// giveUp ends the connection and leaves it StandAlone. Packets that are already queued are still sent.
// Mirrors conn_request_state(NS(conn, C_DISCONNECTING)).
func (n *Connection) giveUp(cause state.Cause, why string) {
	if n.state == state.StandAlone {
		return
	}
	n.want, n.wantCause, n.wantWhy = state.StandAlone, cause, why
	n.refused = n.refused || n.c.resuming
	if n.state == state.Disconnecting {
		return
	}
	n.session.End()
	n.c.requestFor(cause, why, func(s *resource.State) { n.of(s).Move(state.Disconnecting) })
	if n.running {
		n.c.out.Conn = append(n.c.out.Conn, ConnOp{ConnStop, n.idx, why})
		return
	}
	n.c.requestFor(cause, why, func(s *resource.State) { n.of(s).Move(state.StandAlone) })
}

// reconnect starts the next attempt once all writes of the last connection have reached our disk. Otherwise an old
// write could overwrite one that the peer sends next. The attempt also waits for a before-resync handler, for the holds
// of holdReconnect, for the pause of a replaced Primary, and for the backoff of a peer whose disk keeps hanging.
func (n *Connection) reconnect() {
	isHeld := n.held > 0 || n.c.reconnectHolds[n.peer] > 0 || n.c.connectPauses > 0 || n.hangs.backoffUntil != 0
	if n.state != state.Unconnected || isHeld || n.orphans > 0 || n.want != state.Connecting {
		return
	}
	n.c.request("try again", func(s *resource.State) { n.of(s).Move(state.Connecting) })
	n.start("connect")
}
