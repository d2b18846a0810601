package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// This file is what a peer wishes: whether we agree, and what it makes of our states. What we wish
// is in agree.go.

// grant makes what the peer wishes for a volume, seen from our side, or says why not.
func (p *PeerDevice) grant(w wish) state.RV {
	c, n := p.dev.c, p.conn
	switch w.kind {
	case wantPrimary:
		return c.peerPromotes(n, p, w.raises)
	case wantSecondary:
		c.request("peer demotes", func(s *resource.State) { n.of(s).Role = state.Secondary })
		return state.SSSuccess
	case wantFullSyncSource, wantFullSyncTarget:
		if p.owesSizes {
			return state.SSResyncRunning // that of new space: the peer begins it when it hears of our resize
		}
		source := w.kind == wantFullSyncTarget
		rv := p.mayFullSync(source)
		if rv.OK() {
			p.startInvalidated(source, w.byBitmap)
		}
		return rv
	case wantVerify:
		rv := c.states().MayVerify(p.at())
		if rv.OK() {
			c.request("verify", func(s *resource.State) { p.of(s).Move(state.VerifyT) })
		}
		return rv
	case wantDetach:
		return p.peerDetaches()
	case wantVolumeGone:
		p.removed()
		p.sendState() // the last word on it: see leavePeers
		return state.SSSuccess
	}
	return state.SSNotSupported
}

func (c *Core) peerPromotes(n *Connection, p *PeerDevice, raises bool) state.RV {
	if rv := c.states().PeerMayPromote(int(n.idx)); !rv.OK() {
		return rv
	}
	if c.readerInWay(n) {
		return state.SSPrimaryReader
	}
	c.request("peer promotes", func(s *resource.State) {
		n.of(s).Role = state.Primary
		if raises && !c.cluster.is {
			p.of(s).Disk = state.UpToDate
		}
	})
	return state.SSSuccess
}

// peerDetaches is the peer's wish to give up its disk.
func (p *PeerDevice) peerDetaches() state.RV {
	rv := p.dev.c.states().PeerMayDetach(p.at())
	if rv.OK() {
		p.leaving = true // until it says that it did, or that it did not
	}
	return rv
}

// peerDisconnects is the peer's wish to go.
func (c *Core) peerDisconnects(n *Connection, w wish) state.RV {
	if rv := c.states().PeerMayDisconnect(int(n.idx), w.outdatesSelf, w.outdatesPeer); !rv.OK() {
		return rv
	}
	n.agreedDown, n.link.peerPledged = true, w.outdatesSelf
	c.request("peer disconnects", func(s *resource.State) {
		n.pds(func(p *PeerDevice) {
			if w.outdatesSelf && (p.disk > state.Inconsistent || p.disk == state.Inconsistent && !c.cluster.is) {
				p.of(s).Disk = state.Outdated
			}
			if w.outdatesPeer && p.dev.disk > state.Outdated {
				p.dev.of(s).Move(state.Outdated)
			}
		})
	})
	return state.SSSuccess
}

// takeRole follows the peer's role.
func (n *Connection) takeRole(role state.Role) {
	n.c.request("peer role", func(s *resource.State) { n.of(s).Role = role })
}
