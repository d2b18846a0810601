package replication

import "github.com/urbd/urbd/replication/state"

// This file deals with a peer whose volume is smaller than the data that we have or use. onSizes finds that out, and
// the connection ends. It is tried again if the peer can grow without an administrator.

// sizeMismatch says why the size of a peer's volume keeps us from using it. The zero value means that the size fits.
type sizeMismatch struct {
	objection
	// mayGrow is true if the peer's disk has the room, and has only missed a resize. It grows when it meets another disk.
	mayGrow bool
}

// sizeMismatchDelay is the time between two attempts to connect to a peer that has yet to grow, in ns. Each attempt is a
// transaction, and the peer needs one of its own to connect to another disk.
const sizeMismatchDelay = 1e9

// refuseSize refuses a peer whose volume does not fit ours. While connecting is a transaction, the refusal waits for
// our vote, so that a peer which is refused for good stops trying too.
func (p *PeerDevice) refuseSize(m sizeMismatch) {
	n := p.conn
	if !n.usesTransactions() || n.link.joined {
		n.endForSizeMismatch(m)
		return
	}
	p.exchange().sizeMismatch, p.peerSize = m, 0 // Its room must not limit the size that we agree on with others.
}

// endForSizeMismatch ends the connection. If the peer can grow without an administrator, the connection is retried,
// because the cluster has to recover by itself (guarantee Convergence). Any other peer is given up.
func (n *Connection) endForSizeMismatch(m sizeMismatch) {
	if !m.mayGrow {
		n.giveUp(m.cause, m.why)
		return
	}
	release := n.holdReconnect()
	n.c.whenOrAt(n.c.now+sizeMismatchDelay, func() bool { return false }, func() { release(true) })
	n.fail(state.NetworkFailure, m.cause, m.why+": connecting anew until it has grown")
}

// hasMissedGrowth reports whether we have no disk, and the peer's disk is smaller than our volume. A Primary refuses such
// a peer in the handshake, but our node may have been promoted since, or may have grown with its servers. A resize counts
// from its commit on, even if the peer has not told its new size yet.
//
// We send such a disk no writes until it has grown, just as we send none to an Outdated disk. The connection stays,
// because we may need that node's vote.
func (p *PeerDevice) hasMissedGrowth() bool {
	d, w := p.dev, p.exchange()
	return d.disk < state.Negotiating && w.hasReport && w.heard.Size != 0 && max(w.heard.Size, w.agreedSize) < d.size
}
