package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// This file runs the programs of the handlers section.

// runHandler runs a handler program without waiting for its result. d and p may be nil.
func (c *Core) runHandler(name string, d *Device, p *PeerDevice) {
	h := Handler{Name: name, Vol: -1, Conn: -1}
	if d != nil {
		h.Vol = int(d.vol)
	}
	if p != nil {
		h.Conn, h.State = int(p.conn.idx), p.conn.state
	}
	c.out.Handler = append(c.out.Handler, h)
}

// handler returns the call of a handler that is about the connection as a whole.
func (n *Connection) handler(name string) Handler {
	return Handler{Name: name, Vol: -1, Conn: int(n.idx), State: n.state}
}

// fence runs the fence-peer handler. Mirrors conn_try_outdate_peer_async.
func (n *Connection) fence() {
	c := n.c
	if n.fencing {
		return
	}
	n.fencing, n.metSinceFence = true, false
	c.serial++
	id := makeID(idHandler, n.idx, 0, c.serial)
	c.handlers = append(c.handlers, handlerWait{id, n.fenced})
	h := n.handler("fence-peer")
	h.ID = id
	c.out.Handler = append(c.out.Handler, h)
}

// The exit codes of the fence-peer handler (DRBD's P_* constants).
const (
	fenceFailed       = 1 // Every code that is not listed here means the same.
	fenceInconsistent = 3
	fenceOutdated     = 4
	fenceDown         = 5
	fencePrimary      = 6
	fenceFencing      = 7
)

// fenced acts on the exit code of the fence-peer handler. Mirrors conn_try_outdate_peer. If the peer has come and gone
// meanwhile, its disk may be UpToDate again, so the handler has to run once more.
func (n *Connection) fenced(exit int32) {
	n.fencing = false
	if n.metSinceFence && !n.usable() {
		mayBeGood := n.anyPeerDevice(func(p *PeerDevice) bool { return p.disk > state.Outdated })
		if n.c.conns[n.idx] == n && (n.c.role == state.Primary && mayBeGood || len(n.fenceThen) > 0) {
			n.fence()
			return
		}
		exit = fenceFailed
	}
	waits := n.fenceThen
	n.fenceThen = nil
	// The peer may have been deleted and added again while the handler ran.
	if now := n.c.conns[n.idx]; now != nil && now.peer == n.peer {
		now.outdatePeer(exit)
	}
	for _, f := range waits {
		f(exit == fenceInconsistent || exit == fenceOutdated || exit == fenceFencing || exit == fenceDown)
	}
}

// outdatePeer changes the disk states as the exit code of the fence-peer handler demands.
func (n *Connection) outdatePeer(exit int32) {
	if n.state >= state.Connecting && n.usable() {
		return // The peer has connected again in the meantime.
	}
	to := state.DUnknown
	switch exit {
	case fenceInconsistent:
		to = state.Inconsistent
	case fenceOutdated, fenceFencing:
		to = state.Outdated
	case fenceDown:
		to = state.Outdated
		n.eachPeerDevice(func(p *PeerDevice) {
			if p.dev.disk != state.UpToDate {
				to = state.DUnknown
			}
		})
	case fencePrimary:
		n.c.request("fence-peer: the peer is Primary", func(s *resource.State) {
			n.eachPeerDevice(func(p *PeerDevice) {
				if p.dev.disk > state.Outdated {
					p.dev.of(s).Move(state.Outdated)
				}
			})
		})
		return
	}
	if to == state.DUnknown {
		return
	}
	n.isFenced = true
	n.eachPeerDevice(func(p *PeerDevice) { p.covered = true })
	n.c.request("fence-peer", func(s *resource.State) {
		n.eachPeerDevice(func(p *PeerDevice) {
			if p.disk > to || p.disk == state.DUnknown {
				p.of(s).Disk = to
			}
		})
	})
}
