package replication

import "github.com/urbd/urbd/transport/wire"

// In a pair of ours a P_PEER_ACK is of use only to a peer that has just got a third node. So one
// stands for many epochs: a write on its own costs no packet more than at level 101.

// peerAckDelay is how long it waits, in ns.
const peerAckDelay = 1e8

// peerAck tells the other node of a pair who has the writes up to a dagtag.
func (n *Connection) peerAck(has, dagtag uint64) {
	a := &n.link.ack
	if a.nodes != has {
		n.sendLateAck()
	}
	if a.nodes, a.dagtag = has, dagtag; a.due == 0 {
		a.due = n.c.now + peerAckDelay
	}
	if !n.ours() {
		n.sendLateAck()
	}
}

func (n *Connection) sendLateAck() {
	if a := n.link.ack; a.due != 0 && n.usable() {
		n.send(wire.Control).Packet = wire.Packet{Code: wire.PPeerAck, Nodes: a.nodes, Dagtag: a.dagtag}
	}
	n.link.ack.due = 0
}

// lateAckTimer sends it when it is due, and before any of a cluster; it returns when it wants to look again.
func (n *Connection) lateAckTimer() int64 {
	if due := n.link.ack.due; due != 0 && (n.c.now >= due || n.c.cluster.is) {
		n.sendLateAck()
	}
	return n.link.ack.due
}
