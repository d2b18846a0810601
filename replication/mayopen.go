package replication

import "github.com/urbd/urbd/replication/state"

// This file says whether applications may use a Secondary.

// mayWrite tells whether an opener for writing would make us Primary, as far as that is known
// without asking the peers.
func (c *Core) mayWrite() state.RV {
	if c.inUse() {
		return state.SSSuccess
	}
	if _, rv := c.states().MayPromote(false, false); !rv.OK() {
		return rv
	}
	return c.mayGoOn()
}

// mayRead tells whether the data are good, and nobody else changes them. Mirrors ro_open_cond.
func (c *Core) mayRead() state.RV {
	if c.inUse() {
		return state.SSSuccess
	}
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.role == state.Primary {
			return state.SSTwoPrimaries
		}
	}
	for _, d := range c.vols {
		if !d.hasData() {
			return state.SSNoUpToDateDisk
		}
	}
	return c.mayGoOn()
}

// mayGoOn tells whether an open is reason enough to do without the peers that are away.
func (c *Core) mayGoOn() state.RV {
	switch {
	case c.noQuorum:
		return state.SSNoQuorum
	case c.cfg.Options.Quorum.Nodes != 0 && c.cluster.is:
		return state.SSSuccess
	}
	for _, d := range c.vols {
		for _, p := range d.pds() {
			if p != nil && !p.established() && !p.dispensable() {
				return state.SSNeedConnection
			}
		}
	}
	return state.SSSuccess
}

// dispensable tells that of one peer. DRBD 9 does without any. But who configured 8.4 never
// reckoned with auto-promote, and a peer that was not met since up may be days ahead.
func (p *PeerDevice) dispensable() bool {
	switch {
	case p.conn.usable(): // the handshake is about to say more
		return false
	case p.disk <= state.Outdated:
		return true
	case p.dev.bm != nil && (p.slot < 0 || p.gen().Bitmap != 0): // it has no disk, or we went on without it before
		return true
	}
	return p.conn.nine() && p.conn.state != state.StandAlone && !p.conn.leftWriter // a fail-over
}

// readerInWay tells whether a peer's promotion would change data under somebody who has them open.
func (c *Core) readerInWay(n *Connection) bool {
	return (c.reading || n.consent.open) && !c.inUse() && !n.net.TwoPrimaries
}
