package replication

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the packets that only DRBD 8.4's dialect has, which a connection speaks below protocol level 118. Such
// a resource has just two nodes, and no two-phase commit.

// This part has the handshake, and the sync UUID with which a resync begins.

// refusesThirdNode84 gives up a connection below protocol level 110 if the resource has more than one peer, and reports
// whether it did. DRBD 8.4 knows only two nodes.
func (n *Connection) refusesThirdNode84() bool {
	if n.allowsThirdNode() || n.c.peersConfigured() <= 1 {
		return false
	}
	n.giveUp(state.CauseDialects, fmt.Sprintf("Peer presented agreed protocol version %d, but this resource has more than one peer", n.version))
	return true
}

// connect84 announces all volumes at once. The peer does the same, and both nodes compare.
func (n *Connection) connect84() {
	// We announce the connection state of a moment ago.
	n.eachPeerDevice(func(p *PeerDevice) { p.introduce(state.Repl(state.Connecting)) })
}

// onUUIDs handles the generations that the peer announces. Mirrors receive_uuids.
func (c *Core) onUUIDs(n *Connection, p *PeerDevice, ev *Event) error {
	q := ev.Packet.UUIDs
	p.hear(uuid.Announced{Current: q.Current, Bitmap: q.Bitmap, History: q.History,
		DirtyBits: q.DirtyBits, Flags: uuid.Flags(q.Flags) & uuid.FlagsWire84})
	return nil
}

// onSyncUUID begins a resync with us as the target. Mirrors receive_sync_uuid.
func (c *Core) onSyncUUID(n *Connection, p *PeerDevice, ev *Event) error {
	d := p.dev
	if p.repl != state.WFSyncUUID && p.repl != state.Behind {
		if p.repl == state.StartingSyncT || p.asks(twopc.WantFullSyncTarget) {
			// Either our bits are still being set, or this packet has overtaken the peer's answer on the
			// other stream.
			p.syncUUID = ev.Packet.UUID
		}
		return nil
	}
	if d.disk < state.Inconsistent {
		return nil
	}
	if _, known := d.gens.Heard(int(n.peer)); !known {
		return errors.New("no P_UUIDS came before it")
	}
	p.startTarget(ev.Packet.UUID)
	return nil
}

// This part has the requests for state changes. A node asks its only peer, with P_STATE_CHG_REQ about a volume
// and with P_CONN_ST_CHG_REQ about the connection.

// ask84 sends our request for a state change to the peer.
func (a *agreement) ask84() {
	mask, value := a.w.Words84()
	if a.p != nil {
		k := &a.p.sendOn(wire.Data, wire.PStateChgReq).Packet
		k.Mask, k.Value = mask, value
		return
	}
	a.n.send(wire.Data).Packet = wire.Packet{Code: wire.PConnStChgReq, Mask: mask, Value: value}
}

// onStateChgReply handles the peer's answer to our request. Mirrors got_RqSReply and got_conn_RqSReply.
func (c *Core) onStateChgReply(n *Connection, _ *PeerDevice, ev *Event) error {
	n.answered(state.RV(ev.Packet.RetCode))
	return nil
}

// onStateChgReq handles the peer's request to change the state of a volume. Mirrors receive_req_state.
func (c *Core) onStateChgReq(n *Connection, p *PeerDevice, ev *Event) error {
	w := twopc.RequestOf84(ev.Packet.Mask, ev.Packet.Value)
	if w.Want != twopc.WantPrimary || !n.mustAskOpeners() || n.resolve && n.pendingChange != nil {
		p.answerChange84(w)
		return nil
	}
	session := n.session
	n.askOpeners(func() {
		switch {
		case session.HasEnded(): // The request has ended with its connection.
		case c.device(p.dev.vol) == p.dev:
			p.answerChange84(w)
		default: // The volume was deleted in the meantime.
			p.sendOn(wire.Control, wire.PStateChgReply).Packet.RetCode = int32(state.SSConcurrentStChg)
		}
	})
	return nil
}

// answerChange84 grants or refuses the peer's request for a volume, and sends the answer.
func (p *PeerDevice) answerChange84(w twopc.Request) {
	n := p.conn
	rv := state.SSConcurrentStChg
	if !n.resolve || n.pendingChange == nil {
		rv = p.grant(w)
	}
	if n.usable() {
		p.sendOn(wire.Control, wire.PStateChgReply).Packet.RetCode = int32(rv)
	}
}

// onConnStChgReq handles the peer's request to change the state of the connection, which means a disconnect.
// Mirrors receive_req_conn_state.
func (c *Core) onConnStChgReq(n *Connection, _ *PeerDevice, ev *Event) error {
	k := ev.Packet
	rv := state.SSNotSupported
	switch {
	case n.resolve && n.pendingChange != nil:
		rv = state.SSConcurrentStChg
	case k.Mask&wire.StateConn != 0 && state.Conn(k.Value.Conn()) == state.Disconnecting:
		rv = c.peerDisconnects(n, twopc.Request{Want: twopc.WantDisconnect, OutdatesSelf: k.Mask&wire.StateDisk != 0, OutdatesPeer: k.Mask&wire.StatePDsk != 0})
	}
	if n.usable() {
		n.send(wire.Control).Packet = wire.Packet{Code: wire.PConnStChgReply, RetCode: int32(rv)}
	}
	if rv.OK() {
		// The peer closes the streams, and we ignore whatever arrives until then.
		n.session.End()
		c.request("peer disconnects", func(s *resource.State) { n.of(s).Move(state.TearDown) })
		c.out.Conn = append(c.out.Conn, ConnOp{ConnStop, n.idx, "the peer disconnects"})
	}
	return nil
}
