package replication

import (
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication/internal/session"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file defines Connection, the state of the link to one peer, and its small helpers. A connection has two TCP
// streams, one for data and one for control packets such as acks. It exists for as long as the peer is configured, and
// each time the streams come up a new session begins. An epoch is the writes between two barriers, which the receiver
// reports as stable together.

// Connection is the connection to one peer. Mirrors struct drbd_connection.
type Connection struct {
	c    *Core
	idx  ConnIndex
	peer uint8 // The peer's node-id.
	net  NetConf

	state             state.Conn
	want              state.Conn  // The state to go to once the streams are closed: StandAlone or Connecting.
	wantCause         state.Cause // With wantWhy, the reason for going to StandAlone.
	wantWhy           string
	role              state.Role    // The peer's role.
	frozen            bool          // I/O waits until the peer is back or has been fenced.
	announcedRole     state.Role    // The role that we told the peer when we connected. The peer's handshake uses it.
	version           uint32        // The protocol level that the two nodes have agreed on.
	features          uint32        // The feature flags that they have agreed on.
	release           release.Level // The level of the peer's release, or 0 if the peer is DRBD.
	resolve           bool          // This end has DRBD's flag RESOLVE_CONFLICTS, which exactly one end has, and so breaks ties.
	running           bool          // The shell is working on the connection: from ConnStart until EvConnDown.
	wasOnlyConnection bool          // This was the only connection when it was started.

	// session is the session of the present connection, or of the last one. Work that must end with a connection keeps
	// a pointer to its session, and checks whether that has ended.
	session *session.Session
	hangs   peerHangs // The backoff for a peer whose disk keeps hanging.

	link    link9 // The state that only DRBD 9's dialect has.
	consent consent

	// in has the epochs that we receive. Their numbering outlasts a session, so that a late flush cannot count for an epoch
	// of the next one.
	in recvEpochs

	refused         bool // The peer's data conflicted with ours while we were resuming as Primary.
	discardOnce     bool // connect --discard-my-data is in force until a handshake has succeeded.
	announcedReturn bool // The peer has said that it will be back as Primary in a moment.
	metAsPrimary    bool // The peer was Primary in its last handshake, which has not led to a connection. No rule reads this.

	lastDisconnect disconnectKind // How the last connection has ended.

	ackWaiters int // How many requests wait for the peer. Those that are kept while I/O is suspended outlast a session.

	oldest        oldest          // The oldest write for which the peer owes a barrier ack.
	pendingChange *agreement      // Our request for a state change, which the peer has yet to answer.
	granted       bool            // The peer has agreed to our promotion, and already counts us as Primary.
	leaving       []uint64        // The commands that wait for the end of the connection.
	fencing       bool            // The fence-peer handler is running.
	isFenced      bool            // The fence-peer handler has succeeded, and no volume has been connected since.
	metSinceFence bool            // A volume has been connected since that handler began.
	fenceThen     []func(ok bool) // The callers that wait for that handler.

	got          gotWrites // The peer's writes that wait for its P_PEER_ACK.
	dagtagAtLoss uint64    // Our dagtag when the connection last ended.

	held     int // How many before-resync handlers are running. The data stream is not read meanwhile.
	chunks   int // How many packets of a bitmap are in flight.
	orphans  int // How many peer requests of an ended connection are not done yet.
	requests int // How many peer requests the connection has.
}

// recvEpochs is a ring of the unfinished epochs that a connection has received, oldest first. The last one is
// still open.
type recvEpochs struct {
	conn  *Connection
	ring  []recvEpoch
	first uint32 // The serial number of the oldest epoch.
	count uint32
	due   int64 // The latest time at which finish is called, or 0 if no epoch waits for that.
}

// recvEpoch is one epoch of the peer's writes. Mirrors struct drbd_epoch.
type recvEpoch struct {
	barrier     uint32 // The peer's number for the epoch, which we treat as opaque.
	got         bool   // The barrier has arrived.
	size        uint32 // How many writes the epoch has.
	active      uint32 // How many of those writes are not done yet.
	flushing    int    // How many volumes are being flushed for the epoch.
	flushed     bool
	touchedVols uint64 // The volumes that the epoch wrote to, one bit each (Device.mark).
}

// oldest is a connection's position in the transfer log. The peer owes no barrier ack for anything before it.
// So the acks of a fast peer need not search through the backlog of a slow one.
type oldest struct {
	some bool  // The peer owes at least one barrier ack.
	idx  int32 // The index of the oldest such write, or -1 if it is not known.
}

// usable reports whether packets may be sent.
func (n *Connection) usable() bool { return !n.session.HasEnded() && n.state == state.Connected }

// eachPeerDevice calls f for each peer device of the connection, in the order of the volumes.
func (n *Connection) eachPeerDevice(f func(*PeerDevice)) {
	for _, d := range n.c.vols {
		if p := d.peers[n.idx]; p != nil {
			f(p)
		}
	}
}

// level returns the protocol version and features, which decide the layout of packets.
func (n *Connection) level() wire.Level {
	return wire.Level{Version: n.version, Features: n.features}
}

// has reports whether all the given features were agreed on.
func (n *Connection) has(feature uint32) bool { return n.features&feature == feature }

// send appends an empty packet for the peer to the effects, and returns it for the caller to fill in.
func (n *Connection) send(s wire.Stream) *Outbound {
	q := n.c.out.Send
	if len(q) == cap(q) {
		q = append(q, Outbound{})
	} else {
		q = q[:len(q)+1]
	}
	n.c.out.Send = q
	o := &q[len(q)-1]
	*o = Outbound{Conn: n.idx, Stream: s} // An Outbound is large, so it is initialised in place.
	return o
}

// waitAck and gotAck count the requests that wait for the peer, for the ack
// timeout.
func (n *Connection) waitAck() {
	if n.ackWaiters == 0 {
		n.session.RequestsMoved(n.c.now)
		n.c.wake(n.ackEnd())
	}
	n.ackWaiters++
}

func (n *Connection) gotAck() {
	if n.ackWaiters == 0 {
		panic("replication: more acks than requests")
	}
	n.ackWaiters--
	n.session.RequestsMoved(n.c.now)
}

// ackEnd returns when the oldest request has waited too long. It returns 0, for never, if timeout or ko-count
// is 0.
func (n *Connection) ackEnd() int64 {
	if n.net.Timeout == 0 || n.net.KoCount == 0 {
		return 0
	}
	return n.session.WaitingSince() + int64(n.net.Timeout)*1e8*int64(n.net.KoCount)
}

// consent is the state of our answer to a peer that wants to become Primary, while the shell finds
// out whether anybody has a volume open (Config.AskOpeners).
type consent struct {
	waiting  []func() // The decisions that wait for the shell.
	vote     twopc.ID // The last transaction in which our vote had to wait.
	rounds   int      // How often the shell has been asked since the newest decision began to wait.
	outdated bool     // An opener or another request came after the shell was asked.
	deciding bool     // The shell has answered, and the decisions are being made.
	open     bool     // Somebody has a volume open. This is valid only while deciding is true.
}
