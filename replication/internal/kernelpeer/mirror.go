package kernelpeer

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file tracks the decisions that a kernel makes without announcing them. A kernel, in this package, is a peer that
// runs kernel DRBD 9. It compares generations when certain packets arrive, and expects us to reach the same result at
// the same moment. The core passes each P_STATE and P_UUIDS110 of such a peer to the functions here, which say whether
// a comparison is due. The Mirror keeps the result until the resync begins.

// Direction is the direction of a resync between us and the peer.
type Direction uint8

// The directions are named as we see them.
const (
	NoResync Direction = iota
	ToPeer
	FromPeer
)

// Mirror is what we know of a kernel's decisions about one volume. It lasts as long as the connection.
type Mirror struct {
	// Resync is the resync that the kernel has decided on, and that has not begun yet.
	Resync Direction

	suspicions

	stale            bool // The kernel has decided on FromPeer, but another node has given us those data since.
	lostItsPrimary   bool // The kernel's disk is Consistent only because it has lost its Primary.
	knowsWeAreStable bool // The kernel knows that no other node is changing our data.
}

// Decide notes a new decision of the kernel. NoResync says that the last one has been dealt with.
func (m *Mirror) Decide(d Direction) {
	m.Resync = d
	if d != ToPeer {
		m.stale = false
	}
}

// WillSyncUs reports whether the kernel is going to send us data that we still lack.
func (m *Mirror) WillSyncUs() bool { return m.Resync == FromPeer && !m.stale }

// AfterResync notes that our disk has been synchronised. fromIt says whether this peer was the source. If it was
// not, a resync that it has decided on has nothing left to bring.
func (m *Mirror) AfterResync(fromIt bool) {
	m.wasAgreed = false
	m.stale = !fromIt && m.Resync == FromPeer
	m.knowsWeAreStable = m.knowsWeAreStable || fromIt
}

// StateNews describes a P_STATE of the kernel, and our own states when it arrives.
type StateNews struct {
	First            bool // It is the first state of this connection.
	Role             state.Role
	Disk, DiskBefore state.Disk // The kernel's disk, in this packet and in the one before it.
	Repl, ReplBefore state.Repl // The kernel's replication state, likewise.
	OurDisk          state.Disk
	OurRepl          state.Repl
}

// Reaction is what a kernel does along with a P_STATE.
type Reaction struct {
	Attaches     bool // It has a new disk, which it will compare with the generations that we send next.
	Compares     bool // It compares generations, so we must do the same.
	AwaitsBitmap bool // It has made itself our resync target, whatever the comparison says.
}

// HearState follows a P_STATE of the kernel.
func (m *Mirror) HearState(n StateNews) Reaction {
	m.lostItsPrimary = n.Disk == state.Consistent && (m.lostItsPrimary || n.DiskBefore == state.UpToDate)
	m.hasBits = m.hasBits && !n.ReplBefore.Syncing()
	attaches := n.Disk == state.Negotiating && n.DiskBefore != n.Disk
	raisedByForce := n.DiskBefore < state.UpToDate && n.Disk == state.UpToDate && !n.ReplBefore.Syncing()
	forcesUs := raisedByForce && n.Role == state.Primary && n.OurDisk == state.Inconsistent
	return Reaction{
		Attaches:     attaches,
		Compares:     n.First || attaches || forcesUs,
		AwaitsBitmap: n.Repl == state.WFBitMapT && n.ReplBefore != n.Repl && n.OurRepl == state.Established,
	}
}

// Comparison says whether a P_UUIDS110 over an established connection makes the nodes compare again.
type Comparison uint8

// These are the results of Announcement.Comparison.
const (
	NoComparison  Comparison = iota
	AnswerFirst              // We send our generations with FlagResync, and go on as for ByGenerations.
	ByGenerations            // The nodes compare if their current UUIDs differ.
	ByDisks                  // The nodes compare in any case, because the disk states may decide too.
)

// Announcement is the part of a kernel's P_UUIDS110 that says what the kernel is doing.
type Announcement struct {
	Flags    uint64
	NodeMask nodes.Set
}

// Writers returns the Primaries that write to the kernel.
func (a Announcement) Writers() nodes.Set {
	if a.Flags&wire.UUIDFlagStable != 0 {
		return 0
	}
	return a.NodeMask
}

// NamesShown reports whether the packet's current UUID is the generation that the kernel's applications see. The UUID
// of an Inconsistent disk is not, unless the disk has taken it from a resync source or from a skipped sync.
func (a Announcement) NamesShown() bool {
	return a.Flags&wire.UUIDFlagInconsistent == 0 || a.Flags&(wire.UUIDFlagSyncTarget|wire.UUIDFlagSkipInitialSync) != 0
}

// BeginsGeneration reports whether the kernel has just begun that generation. NodeMask then has the nodes that
// do not get its writes.
func (a Announcement) BeginsGeneration() bool { return a.Flags&wire.UUIDFlagNewDatagen != 0 }

// Comparison returns the comparison that the packet calls for. atRest says that no other node changes our data,
// and that we are in no resync with the kernel.
func (a Announcement) Comparison(atRest bool) Comparison {
	switch {
	case a.Flags&wire.UUIDFlagGotStable != 0 && atRest:
		return AnswerFirst
	case a.Flags&wire.UUIDFlagResync == 0:
		return NoComparison
	case a.Flags&wire.UUIDFlagDisklessPrimary != 0:
		return ByDisks
	}
	return ByGenerations
}

// Reconcile chooses the direction of a resync with a kernel of our generation after both nodes have lost a Primary. A
// dagtag is DRBD's position in that Primary's stream of writes, and may wrap around. The node that got further is the
// source. Reconcile reports whether both got equally far.
func (m *Mirror) Reconcile(ourDagtag, itsDagtag uint64) (equal bool) {
	more := int64(ourDagtag - itsDagtag)
	if more > 0 {
		m.Decide(ToPeer)
	} else if more < 0 {
		m.Decide(FromPeer)
	}
	m.hasBits = m.hasBits && more != 0
	return more == 0
}
