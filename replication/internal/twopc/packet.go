package twopc

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file converts messages to and from DRBD 9's packets. The packets of a resize carry sizes in the
// fields where those of other transactions have states and sets of nodes.

// codes maps each kind of message to its packet code.
var codes = [...]wire.Code{Prepare: wire.PTwoPCPrepare, Commit: wire.PTwoPCCommit, Abort: wire.PTwoPCAbort,
	Yes: wire.PTwoPCYes, No: wire.PTwoPCNo, Retry: wire.PTwoPCRetry}

// Packet returns the packet for the message, and the stream on which it travels. Votes use the control stream.
func (m *Message) Packet() (wire.Stream, wire.Packet) {
	k := wire.Packet{Code: codes[m.Kind], Volume: m.Change.Volume}
	switch {
	case m.Kind >= Yes:
		k.Vote = m.reply()
		return wire.Control, k
	case !m.Change.Resize.Is:
		k.TwoPC = m.stateStep()
	default:
		k.TwoPC = m.resizeStep()
		if m.Kind == Prepare {
			k.Code = wire.PTwoPCPrepRsz
		}
	}
	return wire.Data, k
}

// reply returns the body of a vote.
func (m *Message) reply() *wire.TwoPCReply {
	v := &wire.TwoPCReply{TID: m.TID, Initiator: uint32(m.Initiator), Reachable: uint64(m.Reachable), Primary: uint64(m.Primaries), Weak: uint64(m.Weak)}
	if m.Change.Resize.Is {
		v.Weak = m.Size
	}
	return v
}

// stateStep returns the body of the prepare, the commit or the abort of a state change.
func (m *Message) stateStep() *wire.TwoPC {
	q := &wire.TwoPC{TID: m.TID, Flags: wire.TwoPCHasFlags | wire.TwoPCHasReachable, Initiator: int32(m.Initiator),
		Target: int32(m.Change.Target), NodesToReach: uint64(m.Reach)}
	if m.Kind == Prepare {
		q.SetChange(wire.StateWord(m.Change.Mask), wire.StateWord(m.Change.Value))
	}
	if m.Kind == Commit {
		q.Body = [2]uint64{uint64(m.Primaries), uint64(m.Reachable)}
		if m.Primaries != 0 && m.Weak == 0 {
			q.Flags |= wire.TwoPCPriIncapable
		}
	}
	return q
}

// resizeStep returns the body of the prepare, the commit or the abort of a resize.
func (m *Message) resizeStep() *wire.TwoPC {
	q := &wire.TwoPC{TID: m.TID, Flags: wire.TwoPCHasFlags, Initiator: int32(m.Initiator), Target: wire.NoNode,
		NodesToReach: uint64(m.Reach), Body: [2]uint64{uint64(m.Primaries), m.Size}}
	if m.Kind == Prepare {
		q.Body[0] = m.Change.Resize.UserSize
		q.SetDDSFlags(m.Change.Resize.Flags)
	}
	return q
}

// MessageOf decodes a packet of a transaction. hasReachable says whether the connection's commits can carry the
// set of reachable nodes (wire.FF2PCV2).
//
// Only the prepare shows that a transaction is a resize. So Size is filled in for every yes and every commit, and
// the other transactions ignore it.
func MessageOf(k *wire.Packet, hasReachable bool) Message {
	kind := Prepare
	if i := slices.Index(codes[:], k.Code); i >= 0 {
		kind = Kind(i)
	}
	if k.Vote != nil {
		return voteOf(kind, k.Vote)
	}
	q := k.TwoPC
	m := Message{Kind: kind, Initiator: int(q.Initiator), TID: q.TID, Reach: nodes.Set(q.NodesToReach),
		Change: Change{Volume: k.Volume, Target: int(q.Target)}}
	switch {
	case k.Code == wire.PTwoPCPrepRsz:
		m.Change.Target, m.Change.Resize = NoNode, Resize{Is: true, UserSize: q.Body[0], Flags: q.DDSFlags()}
	case kind == Prepare:
		m.Change.readWords(q.Change())
	default:
		m.readOutcome(q, hasReachable)
	}
	return m
}

// voteOf decodes a vote.
func voteOf(kind Kind, v *wire.TwoPCReply) Message {
	m := Message{Kind: kind, Initiator: int(v.Initiator), TID: v.TID,
		Reachable: nodes.Set(v.Reachable), Primaries: nodes.Set(v.Primary), Weak: nodes.Set(v.Weak)}
	if kind == Yes {
		m.Size = v.Weak
	}
	return m
}

// readWords takes the state words of a prepare, and finds out what they do to the connection.
func (ch *Change) readWords(mask, value wire.StateWord) {
	ch.Mask, ch.Value = uint32(mask), uint32(value)
	if mask&wire.StateConn == 0 || ch.Volume != wire.VolumeNone {
		return
	}
	switch state.Conn(value.Conn()) {
	case state.Connected:
		ch.Link = Connects
	case state.Disconnecting:
		ch.Link = Disconnects
	}
}

// readOutcome takes the body of a commit or an abort.
func (m *Message) readOutcome(q *wire.TwoPC, hasReachable bool) {
	m.Primaries = nodes.Set(q.Body[0])
	if q.Flags&wire.TwoPCPriIncapable == 0 {
		m.Weak = ^m.Primaries // A commit only says that there are weak nodes, not which ones.
	}
	if hasReachable && q.Flags&wire.TwoPCHasReachable != 0 {
		m.Reachable = nodes.Set(q.Body[1])
	}
	if m.Kind == Commit {
		m.Size = q.Body[1]
	}
}
