package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// hear records a packet from the peer for the handshake oracle. The peer's first P_STATE for a volume completes what
// the two nodes compare when they connect, so hear saves a copy of the exchange at that point. Later packets, such as
// the news of an attached disk, belong to the next handshake, even if the core handles them in the same batch. In DRBD
// 9's dialect the P_STATE that counts is the first one of the connection attempt that succeeds.
func (p *peer) hear(k *wire.Packet) {
	p.note(1, k)
	_, over := p.met[k.Volume]
	if k.Code == wire.PState && (!over || p.nine() && k.State.Conn() <= uint8(state.Connecting)) {
		p.met[k.Volume] = *p.talks[k.Volume]
	}
}

// checkMeeting checks a state change against the UUID table. The first change of a volume's replication state on a
// connection is checked against the exchange that hear has saved, and not against later packets.
func (n *Node) checkMeeting(t *replication.Transition) {
	if t.Kind == replication.StRepl && t.Cause == state.CausePeerRemovesVolume {
		// If the peer creates the volume again, the volume gets a new handshake on the same connection.
		delete(n.peerOf(replication.ConnIndex(t.Conn)).met, uint16(t.Vol))
	}
	if t.Kind == replication.StRepl && state.Repl(t.From) == state.Off {
		p, vol := n.peerOf(replication.ConnIndex(t.Conn)), uint16(t.Vol)
		if met, ok := p.met[vol]; ok {
			all := p.talks[vol]
			met.late = all.late
			if p.nine() {
				// This node may have sent its own UUIDs and state after the peer's P_STATE arrived.
				met.said9, met.saidState = all.said9, all.saidState
			}
			p.talks[vol] = &met
			defer func() { p.talks[vol] = all }()
		}
	}
	n.evaluate(t)
}
