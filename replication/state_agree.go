package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
)

// This file has two nodes agree on a state change, such as a promotion, a detach, an invalidate or a disconnect. In
// DRBD 8.4's dialect a node asks its only peer (connection_dialect84.go). In DRBD 9's dialect the request becomes a
// transaction of all nodes (state_transaction.go). Both ways begin in agree, and the node that is asked applies the
// change in grant.

// This part asks a peer to agree to a change of ours.

// agree asks the peer to accept a state change. It calls then with the answer, or with SS_UNKNOWN_ERROR if
// the connection is lost first. The requests of one connection are sent one after the other.
func (c *Core) agree(n *Connection, p *PeerDevice, w twopc.Request, then func(state.RV)) {
	if w.Want == twopc.WantPrimary && !w.Raises && c.resuming && n.isUrbdPair() && n.role == state.Secondary {
		then(state.SSSuccess) // The peer agreed when we connected, and may now be blocked in the handler of a resync.
		return
	}
	if n.usesTransactions() && w.Want == twopc.WantPrimary {
		c.agreeOnRole9(n, p, w, then)
		return
	}
	c.askPeer(n, p, w, then)
}

// askPeer sends a request, or queues it if another one is outstanding on the connection.
func (c *Core) askPeer(n *Connection, p *PeerDevice, w twopc.Request, then func(state.RV)) {
	a := agreement{n, p, w, then, n.role}
	if n.pendingChange != nil {
		c.queuedChanges = append(c.queuedChanges, a)
		return
	}
	a.send()
}

// send makes the request the outstanding one of its connection, and sends it in the connection's dialect.
func (a agreement) send() {
	a.n.pendingChange = &a
	if a.n.usesTransactions() {
		a.ask9()
		return
	}
	a.ask84()
}

// asksRole reports whether we wait for the peer to agree to our promotion.
func (n *Connection) asksRole() bool {
	return n.pendingChange != nil && n.pendingChange.w.Want == twopc.WantPrimary
}

// asks reports whether the volume has an unanswered request of one of these kinds.
func (p *PeerDevice) asks(kinds ...twopc.Want) bool {
	a := p.conn.pendingChange
	return a != nil && a.p == p && slices.Contains(kinds, a.w.Want)
}

// answered ends the outstanding request with the peer's answer, and sends the next one.
func (n *Connection) answered(rv state.RV) {
	a := n.pendingChange
	if a == nil {
		return
	}
	if rv == state.SSConcurrentStChg && n.usable() {
		a.send() // The peer's own request went first. We have answered it by now, so we ask again.
		return
	}
	n.pendingChange = nil
	a.then(rv)
	n.sendNextChange()
}

// obsoleteReason returns the reason why a queued request must no longer be sent, or SS_SUCCESS if it may be. Either
// the connection is gone, or we are giving up the disk that the request depends on.
func (a *agreement) obsoleteReason() state.RV {
	switch {
	case !a.n.usable():
		return state.SSUnknownError
	case a.w.Want >= twopc.WantFullSyncSource && a.w.Want <= twopc.WantVolumeGone && a.p.dev.leaving:
		return state.SSInTransientState
	}
	return state.SSSuccess
}

// mayBegin checks whether we could begin our half of the resync or verify that the request asks for. A request
// may wait for seconds behind other transactions, and our state may have changed since its command was checked.
func (a *agreement) mayBegin() state.RV {
	switch a.w.Want {
	case twopc.WantFullSyncSource, twopc.WantFullSyncTarget:
		if a.w.ByBitmap && a.p.isSuspectResyncObsolete() {
			return state.SSInTransientState
		}
		return a.p.mayFullSync(a.w.Want == twopc.WantFullSyncSource)
	case twopc.WantVerify:
		return a.n.c.states().MayVerify(a.p.at())
	}
	return state.SSSuccess
}

// sendNextChange sends the connection's next queued request, if there is one.
func (n *Connection) sendNextChange() {
	c := n.c
	for i, a := range c.queuedChanges {
		if a.n == n && n.pendingChange == nil {
			c.queuedChanges = append(c.queuedChanges[:i], c.queuedChanges[i+1:]...)
			if rv := a.obsoleteReason(); rv != state.SSSuccess {
				a.then(rv)
				n.sendNextChange()
				return
			}
			a.send()
			return
		}
	}
}

// This part checks the changes that a peer requests, and applies them to our states.

// grant applies the change that the peer requests for a volume, or returns the reason for refusing it.
func (p *PeerDevice) grant(w twopc.Request) state.RV {
	c, n := p.dev.c, p.conn
	switch w.Want {
	case twopc.WantPrimary:
		return c.peerPromotes(n, p, w.Raises)
	case twopc.WantSecondary:
		c.request("peer demotes", func(s *resource.State) { n.of(s).Role = state.Secondary })
		return state.SSSuccess
	case twopc.WantFullSyncSource, twopc.WantFullSyncTarget:
		if p.owesSizes {
			return state.SSResyncRunning // The peer begins the resync of new space when it hears of our resize.
		}
		source := w.Want == twopc.WantFullSyncTarget
		rv := p.mayFullSync(source)
		if rv.OK() {
			p.startInvalidated(source, w.ByBitmap)
		}
		return rv
	case twopc.WantVerify:
		rv := c.states().MayVerify(p.at())
		if rv.OK() {
			c.request("verify", func(s *resource.State) { p.of(s).Move(state.VerifyT) })
		}
		return rv
	case twopc.WantDetach:
		return p.peerDetaches()
	case twopc.WantVolumeGone:
		p.removed()
		p.sendState() // The peer waits for this last P_STATE before it reuses the volume's number.
		return state.SSSuccess
	}
	return state.SSNotSupported
}

// peerPromotes handles the peer's request to become Primary. raises says whether its disk becomes UpToDate
// with that.
func (c *Core) peerPromotes(n *Connection, p *PeerDevice, raises bool) state.RV {
	if rv := c.states().PeerMayPromote(int(n.idx)); !rv.OK() {
		return rv
	}
	if c.readerInWay(n) {
		return state.SSPrimaryReader
	}
	c.request("peer promotes", func(s *resource.State) {
		n.of(s).Role = state.Primary
		if raises && !c.isCluster() {
			p.of(s).Disk = state.UpToDate
		}
	})
	return state.SSSuccess
}

// peerDetaches handles the peer's request to detach its disk.
func (p *PeerDevice) peerDetaches() state.RV {
	rv := p.dev.c.states().PeerMayDetach(p.at())
	if rv.OK() {
		p.leaving = true // This lasts until the peer's state shows whether it has detached.
	}
	return rv
}

// peerDisconnects handles the peer's request to disconnect.
func (c *Core) peerDisconnects(n *Connection, w twopc.Request) state.RV {
	if rv := c.states().PeerMayDisconnect(int(n.idx), w.OutdatesSelf, w.OutdatesPeer); !rv.OK() {
		return rv
	}
	n.session.AgreeToEnd()
	n.link.peerPersistsOutdated = w.OutdatesSelf
	c.request("peer disconnects", func(s *resource.State) {
		n.eachPeerDevice(func(p *PeerDevice) {
			if w.OutdatesSelf && (p.disk > state.Inconsistent || p.disk == state.Inconsistent && !c.isCluster()) {
				p.of(s).Disk = state.Outdated
			}
			if w.OutdatesPeer && p.dev.disk > state.Outdated {
				p.dev.of(s).Move(state.Outdated)
			}
		})
	})
	return state.SSSuccess
}

// takeRole records the peer's new role.
func (n *Connection) takeRole(role state.Role) {
	n.c.request("peer role", func(s *resource.State) { n.of(s).Role = role })
}
