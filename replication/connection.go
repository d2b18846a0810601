package replication

import (
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file defines Connection, the state of the link to one peer, and its small helpers.

// Connection is the connection to one peer. Mirrors struct drbd_connection.
type Connection struct {
	c    *Core
	idx  ConnIndex
	peer uint8 // The peer's node-id.
	net  NetConf

	state             state.Conn
	want              state.Conn // The state to go to once the streams are closed: StandAlone or Connecting.
	wantWhy           string
	role              state.Role // The peer's role.
	frozen            bool       // I/O waits until the peer is back or has been fenced.
	told              state.Role // The role that we told the peer when we connected. The peer's handshake uses it.
	version           uint32
	features          uint32
	resolve           bool   // This end has RESOLVE_CONFLICTS.
	running           bool   // The shell is working on the connection: from ConnStart until EvConnDown.
	wasOnlyConnection bool   // This was the only connection when it was started.
	up                bool   // EvConnUp has come, so packets may be sent.
	session           uint32 // Counts how often the connection has come up.
	reportedSession   uint32 // The last session for whose end the disconnected handler was run.

	link      link9
	consent   consent
	vigilance vigilance

	out sendEpoch  // The epochs that we send.
	in  recvEpochs // The epochs that we receive.

	gotProtocol  bool
	peerDiscard  bool // The peer's conn_flags say discard-my-data.
	peerTentativ bool

	refused         bool // The peer's data conflicted with ours while we were resuming as Primary.
	discardOnce     bool // connect --discard-my-data is in force until a handshake has succeeded.
	agreedDown      bool // A disconnect has been agreed on, so late packets are ignored.
	announcedReturn bool // The peer has said that it will be back as Primary in a moment.

	parting        parting // How the last connection has ended.
	disconnectedAs roles   // The roles at the disconnect command that has made the connection StandAlone, or zero.

	lastRecv int64 // When the last packet came on the control stream (Event.Now).
	lastData int64 // When the last packet came on the data stream.
	// When the oldest unanswered ping went or goes out. It is 0 if there is none, or if another packet has
	// come since.
	pingSent   int64
	pingDue    int64  // When the newest ping goes out.
	heard      int    // How many packets have come on the control stream since we gave that ping to the shell.
	follows    bool   // The peer sent the last ping, so it leads the exchange of pings.
	ackWaiters int    // How many requests wait for the peer. The ack time-out uses it.
	ackSince   int64  // Since when the oldest of them may have waited.
	pings      uint64 // How many pings we have sent on this connection.
	pingOwed   bool   // Another ping is to be sent when the last one is answered.
	pingAcks   uint64 // How many pings have been answered.
	pingWait   []pingWaiter

	conflictAt    int64  // When the peer reported a conflict in an epoch that it has not yet reported as stable, or 0.
	conflictEpoch uint32 // The epoch of that conflict.

	oldest        oldest          // The oldest write for which the peer owes a barrier ack.
	wish          *agreement      // Our request for a state change that the peer has to answer.
	granted       bool            // The peer has agreed to our promotion, and already counts us as Primary.
	leaving       []uint64        // The commands that wait for the end of the connection.
	fencing       bool            // The fence-peer handler is running.
	isFenced      bool            // The fence-peer handler has succeeded, and no volume has been connected since.
	metSinceFence bool            // A volume has been connected since that handler began.
	fenceThen     []func(ok bool) // The callers that wait for that handler.

	got          gotWrites
	dagtagAtLoss uint64 // Our dagtag when the connection last ended.

	held     int // How many handlers before a resync hold the connection back.
	chunks   int // How many packets of a bitmap are in flight.
	orphans  int // How many peer requests of an ended connection are not done yet.
	requests int // How many peer requests the connection has.
}

// sendEpoch is the state of the epoch that a connection is sending. Mirrors drbd_connection.send.
type sendEpoch struct {
	seenWrite bool
	number    uint32
	writes    uint32
	until     int64 // Until when the epoch's barrier is delayed. It is 0 if the barrier is not due yet, or was sent.

	flushPending      bool   // We have answered a flush that the peer has not done yet.
	flushPendingEpoch uint32 // The last epoch before that flush.

	cached   bool   // The peer has done a write that may still be in its disk's cache.
	cachedAt uint32 // The last epoch with such a write.
}

// noteCached notes that the peer has done a write of this epoch, but has not reported it as stable.
func (e *sendEpoch) noteCached(epoch uint32) {
	if !e.cached || int32(epoch-e.cachedAt) > 0 {
		e.cached, e.cachedAt = true, epoch
	}
}

// stable notes the ack of an epoch's barrier.
func (e *sendEpoch) stable(epoch uint32) {
	e.flushPending = e.flushPending && int32(epoch-e.flushPendingEpoch) < 0
	e.cached = e.cached && int32(epoch-e.cachedAt) < 0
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

// pingWaiter waits for the answer to a ping.
type pingWaiter struct {
	ping uint64
	then func()
}

// usable reports whether packets may be sent.
func (n *Connection) usable() bool { return n.up && n.state == state.Connected }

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
		n.ackSince = n.c.now
		n.c.wake(n.ackEnd())
	}
	n.ackWaiters++
}

func (n *Connection) gotAck() {
	if n.ackWaiters == 0 {
		panic("replication: more acks than requests")
	}
	n.ackWaiters--
	n.ackSince = n.c.now // An ack is progress, so the time-out starts again.
}

// ackEnd returns when the oldest request has waited too long. It returns 0, for never, if timeout or ko-count
// is 0.
func (n *Connection) ackEnd() int64 {
	if n.net.Timeout == 0 || n.net.KoCount == 0 {
		return 0
	}
	return n.ackSince + int64(n.net.Timeout)*1e8*int64(n.net.KoCount)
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
