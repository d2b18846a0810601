package sim

import (
	"fmt"
	mathbits "math/bits"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/transport/wire"
)

// This file names packets and changes of state, for the trace and for the coverage.

// namer caches the names for the coverage, because a run counts millions of events under a few names.
type namer struct {
	packets     map[wire.Code]string
	transitions map[transitionKind]string
}

type transitionKind struct {
	kind     replication.StateKind
	from, to uint8
}

// sent returns the name under which the coverage counts a packet.
func (m *namer) sent(code wire.Code) string {
	name, ok := m.packets[code]
	if !ok {
		name = "sent " + code.String()
		m.packets[code] = name
	}
	return name
}

// transition returns the name under which the coverage counts a change of state.
func (m *namer) transition(t *replication.Transition) string {
	key := transitionKind{t.Kind, t.From, t.To}
	name, ok := m.transitions[key]
	if !ok {
		name = stateKinds[t.Kind] + " " + fromTo(t)
		m.transitions[key] = name
	}
	return name
}

// fromTo returns the old and the new state of a change.
func fromTo(t *replication.Transition) string {
	from, to := t.Names()
	if from == "" && to == "" {
		from, to = fmt.Sprint(t.From), fmt.Sprint(t.To)
	}
	return from + " -> " + to
}

// described is a packet with a String method, so that the packet is formatted only if the trace is read.
type described wire.Packet

func (p *described) String() string {
	s := fmt.Sprintf("%v v%d", p.Code, p.Volume)
	switch p.Code {
	case wire.PState:
		return s + fmt.Sprintf(" role %d peer %d conn %d disk %d pdsk %d", p.State.Role(), p.State.Peer(), p.State.Conn(), p.State.Disk(), p.State.PDsk())
	case wire.PStateChgReq, wire.PConnStChgReq:
		return s + fmt.Sprintf(" mask %08x value %08x", p.Mask, p.Value)
	case wire.PStateChgReply, wire.PConnStChgReply:
		return s + fmt.Sprintf(" %d", p.RetCode)
	case wire.PUUIDs:
		u := p.UUIDs
		return s + fmt.Sprintf(" cur %016X bm %016X hist %016X %016X dirty %d flags %x", u.Current, u.Bitmap, u.History[0], u.History[1], u.DirtyBits, u.Flags)
	case wire.PUUIDs110:
		u := p.UUIDs110
		return s + fmt.Sprintf(" cur %016X bm %016X hist %016X %016X dirty %d flags %x nodes %x", u.Current, u.Bitmap[:mathbits.Len64(u.BitmapMask)], u.History[0], u.History[1], u.DirtyBits, u.Flags, u.NodeMask)
	case wire.PPeerReport:
		st, _ := peerreport.Decode(p.Bytes)
		return s + " " + st.String()
	case wire.PVote:
		report, _, _ := record.DecodeReport(p.Bytes)
		return s + " " + report.String()
	case wire.PCurrentUUID:
		return s + fmt.Sprintf(" %016X", p.UUID)
	case wire.PTwoPCPrepare, wire.PTwoPCCommit, wire.PTwoPCAbort:
		return s + fmt.Sprintf(" %08x target %d body %x", p.TwoPC.TID, p.TwoPC.Target, p.TwoPC.Body)
	case wire.PTwoPCYes, wire.PTwoPCNo, wire.PTwoPCRetry:
		return s + fmt.Sprintf(" %08x", p.Vote.TID)
	case wire.PSizes:
		return s + fmt.Sprintf(" d %d u %d c %d", p.Sizes.DSize, p.Sizes.USize, p.Sizes.CSize)
	case wire.PSyncUUID:
		return s + fmt.Sprintf(" %016X", p.UUID)
	case wire.PBarrier, wire.PBarrierAck:
		return s + fmt.Sprintf(" %08x size %d", p.Barrier, p.SetSize)
	}
	if p.Sector != 0 || p.DataLen != 0 || p.Size != 0 {
		s += fmt.Sprintf(" sector %d bytes %d id %x seq %d flags %x", p.Sector, max(p.DataLen, p.Size), p.BlockID, p.Seq, p.Flags)
	}
	return s
}
