package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// This file ends a connection for a reason of ours, and begins the next.

// start asks the shell for the two streams.
func (n *Connection) start(why string) {
	n.running, n.lone = true, n.c.peersConfigured() == 1
	n.want = state.Connecting
	n.c.out.Conn = append(n.c.out.Conn, ConnOp{ConnStart, n.idx, why})
}

// fail drops the connection because of what the peer did or did not do; it is
// tried again. to is one of the states that a broken connection passes.
// Mirrors conn_request_state(NS(conn, C_PROTOCOL_ERROR)) and its kin.
func (n *Connection) fail(to state.Conn, why string) {
	if !n.running || n.state == state.Disconnecting || n.state.Lost() {
		return
	}
	n.c.request(why, func(s *resource.State) { n.of(s).Move(to) })
	n.up = false
	n.c.out.Conn = append(n.c.out.Conn, ConnOp{ConnDrop, n.idx, why})
}

// giveUp ends the connection for good: StandAlone. What is queued still goes
// out. Mirrors conn_request_state(NS(conn, C_DISCONNECTING)).
func (n *Connection) giveUp(why string) {
	if n.state == state.StandAlone {
		return
	}
	n.want, n.wantWhy = state.StandAlone, why
	n.refused = n.refused || n.c.resuming
	if n.state == state.Disconnecting {
		return
	}
	n.c.request(why, func(s *resource.State) { n.of(s).Move(state.Disconnecting) })
	if n.running {
		n.up = false
		n.c.out.Conn = append(n.c.out.Conn, ConnOp{ConnStop, n.idx, why})
		return
	}
	n.c.request(why, func(s *resource.State) { n.of(s).Move(state.StandAlone) })
}

// reconnect starts the next attempt once everything of the last connection has
// reached our disk: what the peer sends next must not be overtaken by it. A handler that
// looks at the data before a resync is waited for, too.
func (n *Connection) reconnect() {
	if n.state != state.Unconnected || n.held > 0 || n.orphans > 0 || n.want != state.Connecting {
		return
	}
	n.c.request("try again", func(s *resource.State) { n.of(s).Move(state.Connecting) })
	n.start("connect")
}
