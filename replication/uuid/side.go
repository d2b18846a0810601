package uuid

import "github.com/urbd/urbd/replication/state"

// Flags are the uuid_flags of P_UUIDS.
type Flags uint64

const (
	FlagDiscardMyData   Flags = 1 << iota // UUID_FLAG_DISCARD_MY_DATA
	FlagCrashedPrimary                    // UUID_FLAG_CRASHED_PRIMARY: The node was Primary when it crashed.
	FlagInconsistent                      // UUID_FLAG_INCONSISTENT: The Negotiating disk will become Inconsistent.
	FlagSkipInitialSync                   // UUID_FLAG_SKIP_INITIAL_SYNC

	// FlagsWire84 are the flags that are sent below level 110.
	FlagsWire84 = FlagDiscardMyData | FlagCrashedPrimary | FlagInconsistent | FlagSkipInitialSync
)

// Announced is what a node says about itself in P_UUIDS. From level 110 on, nodes send P_UUIDS110, which has further
// fields.
type Announced struct {
	Gen
	DirtyBits uint64 // The number of set bits, of 4 KiB each, when the packet was built (comm_bm_set).
	Flags     Flags
}

// Side is what the comparison knows about one node. Both nodes compare the same two sides, swapped, and so reach
// mirrored results. Our own Announced must therefore be what we sent in our last P_UUIDS, even if the number of set
// bits has changed since.
type Side struct {
	Announced
	Primary bool // The node is Primary now.

	// Disk is the disk state. For a Negotiating disk it is the state that the disk will have. Our own meta data give
	// that state for our disk. The peer's disk counts as Inconsistent with FlagInconsistent, and otherwise as
	// Consistent.
	Disk state.Disk
}

func (s *Side) has(f Flags) bool { return s.Flags&f != 0 }

// NegotiatingDisk returns the disk state to assume for a peer that reports D_NEGOTIATING. f holds the flags of the
// peer's P_UUIDS.
func NegotiatingDisk(f Flags) state.Disk {
	if f&FlagInconsistent != 0 {
		return state.Inconsistent
	}
	return state.Consistent
}

// Link is what the two nodes agreed on.
type Link struct {
	Version  uint32 // agreed protocol version
	Features uint32 // agreed feature flags, DRBD_FF_*

	// ResolveConflicts breaks ties (RESOLVE_CONFLICTS). It is true on the node that accepted the second (meta)
	// socket, and false on the node that connected that socket.
	ResolveConflicts bool
}

// FeatureWSame is DRBD_FF_WSAME. Besides write-same it says that a node knows
// rule 41.
const FeatureWSame uint32 = 4

// SkipsSync reports whether we skip the initial sync when P_UUIDS with the flags f arrives in the state Connected.
// Only meta data that were never used may skip it (receive_uuids).
func (l Link) SkipsSync(self Gen, f Flags) bool {
	return l.Version >= 90 && self.Current == JustCreated && f&FlagSkipInitialSync != 0
}
