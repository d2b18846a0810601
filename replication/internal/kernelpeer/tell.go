package kernelpeer

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file puts our decisions into the flags and state words that make a peer with kernel DRBD act on them. Such a
// peer, called a kernel here, knows none of urbd's own packets. The core calls these functions when it builds a
// P_UUIDS110 or a P_STATE for it.

// These flags go into a P_UUIDS110.
const (
	// FlagResync makes the kernel compare generations if its current UUID is not ours.
	FlagResync = uuid.Flags(wire.UUIDFlagResync)
	// FlagsAsk make the kernel compare in any case, and so find that our disk needs its data.
	FlagsAsk = FlagResync | uuid.Flags(wire.UUIDFlagDisklessPrimary)
	// FlagGotStable tells the kernel that no other node changes our data any more.
	FlagGotStable = uuid.Flags(wire.UUIDFlagGotStable)
	// FlagNewGeneration makes the kernel move on to the generation that we have begun.
	FlagNewGeneration = uuid.Flags(wire.UUIDFlagNewDatagen)
)

// ForcedFlags returns the flags with which we announce a disk that was forced to be UpToDate. An Inconsistent
// kernel compares by itself when it sees a new Primary, and must not do it twice.
func ForcedFlags(itsDisk state.Disk, ourRole state.Role) uuid.Flags {
	if itsDisk > state.Inconsistent || ourRole != state.Primary {
		return FlagResync
	}
	return 0
}

// StateIsNews reports whether a kernel has to be sent a change in our state word. It need not hear what we think of its
// own role and disk.
func StateIsNews(told, is wire.StateWord) bool {
	return (told^is)&^(wire.StatePDsk|wire.StatePeer) != 0
}

// StateToSend returns the word that a kernel gets for our state w. told are the flags of our last P_UUIDS110. A node
// that has announced a crash shows Established in the place of WFBitMapT. Otherwise the kernel compares again,
// and gives up if its resync has already begun.
func StateToSend(w wire.StateWord, told uuid9.Flags) wire.StateWord {
	if state.Repl(w.Conn()) == state.WFBitMapT && told&wire.UUIDFlagCrashedPrimary != 0 {
		return w.WithConn(uint8(state.Established))
	}
	return w
}

// NoteStability notes whether our disk is consistent and no other node changes it. It reports whether that is the case,
// and the kernel does not know it yet.
func (m *Mirror) NoteStability(stable bool) (isNews bool) {
	isNews = stable && !m.knowsWeAreStable
	m.knowsWeAreStable = stable
	return isNews
}

// Sender describes us to a peer that is about to get our generations.
type Sender struct {
	Stable  bool      // No other node changes our data.
	Writers nodes.Set // The Primaries that do.
	Weak    nodes.Set // The nodes that do not get our own writes.

	// BitsCount says that the peer is going to compare its disk with ours, and has missed writes within our
	// generation.
	BitsCount   bool
	InUse       bool // We are a Primary with data, or follow one.
	Synchronous bool // The connection uses protocol C.
}

// Describe fills in the parts of a P_UUIDS110 that concern a cluster. A kernel drops all its bits when it meets its
// own generation, unless a flag tells it that they count.
func (s Sender) Describe(u *wire.UUIDs110) {
	u.Flags, u.NodeMask = u.Flags&^wire.UUIDFlagStable, uint64(s.Writers)
	if s.Stable {
		u.Flags, u.NodeMask = u.Flags|wire.UUIDFlagStable, 0
	}
	if u.Flags&wire.UUIDFlagNewDatagen != 0 {
		u.NodeMask = uint64(s.Weak)
	}
	if !s.BitsCount {
		return
	}
	u.Flags &^= wire.UUIDFlagReconnect
	if s.InUse {
		u.Flags |= wire.UUIDFlagPrimaryLostQuorum
	} else if s.Synchronous {
		u.Flags |= wire.UUIDFlagCrashedPrimary
	}
}
