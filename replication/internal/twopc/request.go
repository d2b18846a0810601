package twopc

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file converts the changes that a node may ask for to and from state words. A mask says which fields
// of the state are to change, and a value what they become. DRBD 8.4 sends the two words to its only peer.
// DRBD 9 sends them in the prepare of a transaction, with other numbers for the disk states.

// Request is a state change that other nodes have to accept before it is made.
type Request struct {
	Want Want

	Raises       bool // For WantPrimary: the disk becomes UpToDate with the promotion.
	OutdatesSelf bool // For WantDisconnect: the disks of the asking node become Outdated.
	OutdatesPeer bool // For WantDisconnect: the disks of the asked node become Outdated.
	Stays        bool // For WantDisconnect under a record: the asking node is not going down.
	ByBitmap     bool // For WantFullSyncSource and WantFullSyncTarget: only the marked blocks are resynced.
}

// Want is the kind of a Request.
type Want uint8

// The state changes that a node may ask for.
const (
	WantNothing Want = iota // A change that we do not know, or a request that only wants an answer.
	WantPrimary
	WantSecondary
	WantFullSyncSource // A full sync with the asking node as the source.
	WantFullSyncTarget
	WantVerify
	WantVolumeGone
	WantDetach
	WantDisconnect
	WantAttach // Only kernel DRBD 9 is asked for this.
)

// Words84 returns the mask and the value that encode the requested change in DRBD 8.4's numbers.
func (w Request) Words84() (mask, value wire.StateWord) {
	conn := func(to uint8) (mask, value wire.StateWord) { return wire.StateConn, wire.StateWord(0).WithConn(to) }
	switch w.Want {
	case WantNothing:
	case WantPrimary:
		mask, value = wire.StateRole, wire.StateWord(0).WithRole(uint8(state.Primary))
		if w.Raises {
			mask, value = mask|wire.StateDisk, value.WithDisk(state.UpToDate.To84())
		}
	case WantFullSyncSource:
		return conn(uint8(state.StartingSyncS))
	case WantFullSyncTarget:
		return conn(uint8(state.StartingSyncT))
	case WantVerify:
		return conn(uint8(state.VerifyS))
	case WantVolumeGone:
		return conn(uint8(state.Off))
	case WantDetach:
		return wire.StateDisk, wire.StateWord(0).WithDisk(state.Failed.To84())
	case WantDisconnect:
		mask, value = conn(uint8(state.Disconnecting))
		if w.OutdatesSelf {
			mask, value = mask|wire.StateDisk, value.WithDisk(state.Outdated.To84())
		}
		if w.OutdatesPeer {
			mask, value = mask|wire.StatePDsk, value.WithPDsk(state.Outdated.To84())
		}
	default:
		panic("twopc: nobody asks for this")
	}
	return mask, value
}

// RequestOf84 decodes the change that a peer requests for a volume, in DRBD 8.4's numbers.
func RequestOf84(mask, value wire.StateWord) Request {
	switch {
	case mask&wire.StateRole != 0 && state.Role(value.Role()) == state.Primary:
		return Request{Want: WantPrimary, Raises: mask&wire.StateDisk != 0}
	case mask&wire.StateRole != 0:
		return Request{Want: WantSecondary}
	case mask&wire.StateConn != 0:
		switch state.Repl(value.Conn()) {
		case state.StartingSyncS:
			return Request{Want: WantFullSyncSource}
		case state.StartingSyncT:
			return Request{Want: WantFullSyncTarget}
		case state.VerifyS:
			return Request{Want: WantVerify}
		case state.Off:
			return Request{Want: WantVolumeGone}
		}
	case mask&wire.StateDisk != 0:
		if to, ok := state.DiskFrom84(value.Disk()); ok && to <= state.Failed {
			return Request{Want: WantDetach}
		}
	}
	return Request{}
}

// maskStays is the bit that stands for Request.Stays. Only nodes that keep a record get it, and those that do
// not know it ignore it.
const maskStays = wire.StateUserISP

// Change encodes the requested change as the mask and value of a transaction. peer is the node that is asked.
func (w Request) Change(peer int) Change {
	ch := Change{Volume: wire.VolumeNone, Target: NoNode}
	if w.Want == WantSecondary {
		ch.Mask, ch.Value = uint32(wire.StateRole), uint32(wire.StateWord(0).WithRole(uint8(state.Secondary)))
		return ch
	}
	if w.Want == WantAttach {
		ch.Mask, ch.Value = uint32(wire.StateDisk), uint32(wire.StateWord(0).WithDisk(uint8(state.Negotiating)))
		return ch
	}
	mask, value := w.Words84()
	switch w.Want {
	case WantFullSyncSource, WantFullSyncTarget:
		if w.ByBitmap {
			value = value.WithConn(value.Conn() + uint8(state.WFBitMapS-state.StartingSyncS))
		}
	case WantDetach:
		value = value.WithDisk(uint8(state.Detaching))
	case WantPrimary:
		if w.Raises {
			value = value.WithDisk(uint8(state.UpToDate))
		}
	case WantDisconnect:
		ch.Link = Disconnects
		if w.OutdatesSelf {
			value = value.WithDisk(uint8(state.Outdated))
		}
		if w.OutdatesPeer {
			value = value.WithPDsk(uint8(state.Outdated))
		}
		if w.Stays {
			mask |= maskStays
		}
	}
	if mask&wire.StateConn != 0 {
		ch.Target = peer
	}
	ch.Mask, ch.Value = uint32(mask), uint32(value)
	return ch
}

// Request decodes the change that the initiator of a transaction requests, from the initiator's point of view.
func (ch *Change) Request() Request {
	mask, value := wire.StateWord(ch.Mask), wire.StateWord(ch.Value)
	if ch.Link == Disconnects {
		return Request{Want: WantDisconnect, OutdatesSelf: mask&wire.StateDisk != 0, OutdatesPeer: mask&wire.StatePDsk != 0, Stays: mask&maskStays != 0}
	}
	if mask&wire.StateConn != 0 {
		switch state.Repl(value.Conn()) {
		case state.WFBitMapS:
			return Request{Want: WantFullSyncSource, ByBitmap: true}
		case state.WFBitMapT:
			return Request{Want: WantFullSyncTarget, ByBitmap: true}
		}
	}
	return RequestOf84(mask, value.Disks84())
}
