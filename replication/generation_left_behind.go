package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file keeps the lost disk of a pair's Primary from looking equal to the peer's disk.
//
// A disk that has failed often cannot store that it is Inconsistent, and may work again after a reboot. It would then
// win the handshake as the disk of a crashed Primary, and overwrite writes that only the peer has. Only a new
// generation on the peer's disk prevents that. So the peer acknowledges that it has stored that generation, with the
// flag wire.StateLeftBehind. The Primary waits for this ack before it answers a write or a flush that its own disk has
// not done.

// This part has the Primary wait for the ack.

// lacksLeftBehindAck reports whether a request that only the peer has done must not succeed yet, because our lost disk
// could still look equal to the peer's.
func (d *Device) lacksLeftBehindAck() bool {
	p := d.onlyPeer()
	return d.disk < state.Negotiating && p != nil && p.reportsLeavingBehind() && !p.hasLeftOursBehind
}

// leftBehindAckMayCome reports whether it is worth waiting for the ack: the peer is established with an UpToDate disk,
// and no forced demotion is failing our requests.
func (d *Device) leftBehindAckMayCome() bool {
	p := d.onlyPeer()
	return p.established() && p.disk == state.UpToDate && !d.c.failIO
}

// holdForLeftBehindAck keeps a request unanswered until the ack has come, or can no longer come.
func (d *Device) holdForLeftBehindAck(r *Request) {
	if r.hold {
		return
	}
	r.hold = true
	d.c.tl.push(r) // A flush that had nothing to wait for is not in the transfer log yet.
	d.c.soon(0, func() bool { return !d.lacksLeftBehindAck() || !d.leftBehindAckMayCome() }, d.c.releaseHeld)
}

// hearLeftBehindFlag takes the ack from the peer's P_STATE.
func (p *PeerDevice) hearLeftBehindFlag(w wire.StateWord) {
	p.hasLeftOursBehind = w.Has(wire.StateLeftBehind)
	p.dev.c.mayProceed = true
}

// This part has the Primary's peer send the ack.

// reportsLeavingBehind reports whether the two nodes are a pair that uses the ack described at the top of this file. In
// a cluster the Primary begins the generation itself, and waits until all followers have stored it.
func (p *PeerDevice) reportsLeavingBehind() bool {
	return !p.dev.c.isCluster() && p.conn.tellsOfDisksLeftBehind()
}

// servesDisklessPrimary reports whether the peer is a Primary without a disk that has accepted our data.
func (p *PeerDevice) servesDisklessPrimary() bool {
	return p.disk < state.Inconsistent && p.conn.role == state.Primary && p.established() && p.conn.usable() &&
		state.Repl(p.peerRepl) >= state.Established && p.dev.disk >= state.Inconsistent && p.reportsLeavingBehind()
}

// isLeftBehind reports whether we serve a Primary without a disk, and have stored the new generation that sets our
// disk apart from its lost disk, if such a generation is needed.
func (p *PeerDevice) isLeftBehind() bool {
	d := p.dev
	return p.servesDisklessPrimary() && !d.gens.HoldsWrites() && (d.disk != state.UpToDate || !d.peerHasOurs())
}

// reportLeftBehind sends the acks that are due.
func (c *Core) reportLeftBehind() {
	if c.isCluster() {
		return
	}
	for _, d := range c.vols {
		if p := d.onlyPeer(); p != nil && p.disk < state.Inconsistent {
			p.reportLeftBehind()
		}
	}
}

// reportLeftBehind sends the ack when it is due. It also begins the generation if no event has done so, because the
// Primary's requests would otherwise wait without end.
func (p *PeerDevice) reportLeftBehind() {
	if !p.servesDisklessPrimary() || p.toldLeftBehind && p.isLeftBehind() {
		return
	}
	p.beginGenerationForDisklessPrimary(false)
	if p.isLeftBehind() {
		p.toldLeftBehind = true
		p.sendState()
	}
}

// leftBehindFlag returns the flag with which each later P_STATE repeats the ack, for as long as it is true.
func (p *PeerDevice) leftBehindFlag() wire.StateWord {
	p.toldLeftBehind = p.toldLeftBehind && p.isLeftBehind()
	return wire.StateWord(0).WithFlag(wire.StateLeftBehind, p.toldLeftBehind)
}
