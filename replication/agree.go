package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/state"
)

// agree has the peer accept a wish; then is called with its answer, or with
// SS_UNKNOWN_ERROR when the connection went before there was one. The wishes of a
// connection are sent one after the other.
func (c *Core) agree(n *Connection, p *PeerDevice, w wish, then func(state.RV)) {
	if w.kind == wantPrimary && !w.raises && c.resuming && n.ourPair() && n.role == state.Secondary {
		then(state.SSSuccess) // it agreed when we connected, and may be at the handler of a resync now
		return
	}
	if n.nine() && w.kind == wantPrimary {
		c.agreeOnRole9(n, p, w, then)
		return
	}
	c.askPeer(n, p, w, then)
}

func (c *Core) askPeer(n *Connection, p *PeerDevice, w wish, then func(state.RV)) {
	a := agreement{n, p, w, then}
	if n.wish != nil {
		c.wishes = append(c.wishes, a)
		return
	}
	a.send()
}

func (a agreement) send() {
	a.n.wish = &a
	if a.n.nine() {
		a.ask9()
		return
	}
	a.ask84()
}

// asksRole tells whether the peer has to answer whether we may be Primary.
func (n *Connection) asksRole() bool { return n.wish != nil && n.wish.w.kind == wantPrimary }

// asks tells whether the volume has one of these wishes, and no answer yet.
func (p *PeerDevice) asks(kinds ...wishKind) bool {
	a := p.conn.wish
	return a != nil && a.p == p && slices.Contains(kinds, a.w.kind)
}

// answered ends the wish that is outstanding and sends the next one.
func (n *Connection) answered(rv state.RV) {
	a := n.wish
	if a == nil {
		return
	}
	if rv == state.SSConcurrentStChg && n.usable() {
		a.send() // the peer's own wish goes first; it was answered before this
		return
	}
	n.wish = nil
	a.then(rv)
	n.nextWish()
}

// outdated tells why a wish that had to wait is not to be asked for any more: the
// connection has gone, or we let go of the disk that the peer's was to be overwritten
// from.
func (a *agreement) outdated() state.RV {
	switch {
	case !a.n.usable():
		return state.SSUnknownError
	case a.w.kind >= wantFullSyncSource && a.w.kind <= wantVolumeGone && a.p.dev.leaving:
		return state.SSInTransientState
	}
	return state.SSSuccess
}

func (n *Connection) nextWish() {
	c := n.c
	for i, a := range c.wishes {
		if a.n == n && n.wish == nil {
			c.wishes = append(c.wishes[:i], c.wishes[i+1:]...)
			if rv := a.outdated(); rv != state.SSSuccess {
				a.then(rv)
				n.nextWish()
				return
			}
			a.send()
			return
		}
	}
}
