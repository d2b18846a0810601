package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/transport/wire"
)

// Connections that agreed on a level from 118 on speak DRBD 9's dialect: files that end in 9.
// What both dialects have in common goes the way of 8.4's packets.

// nine tells whether the connection speaks DRBD 9's dialect.
func (n *Connection) nine() bool { return n.version >= 118 }

// ourPair tells whether the peer is urbd, and both decide as a pair does.
func (n *Connection) ourPair() bool { return n.ours() && !n.c.cluster.is }

// cluster9 is what a resource has for it.
type cluster9 struct {
	two    twopc.Node
	mine   *agreement  // what our transaction is for
	meets  *Connection // or whom it connects to
	tries  uint        // that came to nothing since the last that did not
	dagtag uint64      // sectors that were written, ever
}

// free tells whether a transaction may begin: none runs, and what the last one came to is done.
func (c *cluster9) free() bool { return !c.two.Busy() && len(c.two.Out) == 0 }

// link9 is what a connection has for it.
type link9 struct {
	ack     lateAck
	joined  bool   // the connect transaction is through
	met     bool   // and was before, since this core began (RECONNECT)
	refused string // why the peer's data and ours don't go together
	failing bool   // We are about to end the connection, and do not vote on it.
	tagged  bool   // the peer knows how far our writes have got
	dagtag  uint64 // what it knows

	owed   nodes.Set // writers that we have lost, and it is yet to hear of
	lost   uint8     // one that it has lost, and
	lostAt uint64    // how far it got in its writes, 0: none

	pledge      pledge // The last yes that we gave the peer.
	leaves      int    // How many disconnects in order are under way, for which the Primary drops voters.
	peerPledged bool   // The peer has agreed to leave with Outdated disks.
}

// words9 is what the two nodes said of a volume.
type words9 struct {
	said  *uuid9.Said    // what the peer last said of its generations, nil: nothing
	told  uuid9.Said     // what it was told
	offer wire.StateWord // its P_STATE of the connect transaction, in 8.4's numbers; 0: none yet

	written bool // a node writes to the peer, as last traced
	gave    bool // a resync from us has ended, and bits of it may be left

	reports reports

	dealings
}

// words are what was said of a volume since the connection came up.
func (p *PeerDevice) words() *words9 {
	if p.talk == nil {
		p.talk = &words9{}
	}
	return p.talk
}

// word brings a state word into the connection's dialect. Without the option, every node has
// quorum.
func (n *Connection) word(w wire.StateWord) wire.StateWord {
	if n.nine() {
		return w.Disks9() | wire.StateQuorum
	}
	return w
}

// near9 are the nodes that we are connected to.
func (c *Core) near9() (near nodes.Set) {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.link.joined {
			near |= nodes.Of(int(n.peer))
		}
	}
	return near
}

// far tells whether we are not connected to one of some nodes.
func (c *Core) far(set nodes.Set) bool { return set&^(c.near9()|c.self()) != 0 }

// neighbour is one of the connections over which the cluster can be asked, nil if there is none.
func (c *Core) neighbour() *Connection {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.link.joined {
			return n
		}
	}
	return nil
}

// lateAck is a P_PEER_ACK that waits.
type lateAck struct {
	nodes, dagtag uint64
	due           int64 // 0: there is none
}
