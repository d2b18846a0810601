package store

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file keeps the flags of the superblock in step with the volume's states, and says what an attach after a crash
// would find. The core calls FollowState and FollowPeer after a state change, which change only the copy in memory. The
// flag PRIMARY_IND makes the next attach resynchronise the extents of the activity log. It may be cleared only after
// the bitmap has been written, which is called retiring the log.

// Version returns the format of the meta data.
func (s *Store) Version() md.Version { return s.super.Version }

// Flags returns the flags of the superblock in memory.
func (s *Store) Flags() md.Flags { return s.super.Flags }

// Size returns the volume's size as the superblock has it, or 0 if no size was ever agreed on.
func (s *Store) Size() unit.Sector { return s.super.EffectiveSize }

// ChecksumEpoch returns the checksum epoch of the superblock in memory.
func (s *Store) ChecksumEpoch() md.ChecksumEpoch { return s.super.ChecksumEpoch }

// ChangeChecksumEpoch writes the superblock with another checksum epoch, the number to which the disk's stored
// checksums are tied. The callback then runs when the write is stable or has failed.
func (s *Store) ChangeChecksumEpoch(to md.ChecksumEpoch, then func(ok bool)) {
	s.super.ChecksumEpoch = to
	s.Sync(then)
}

// ChangeRoomLimit writes the superblock with another md.Superblock.RoomLimit and HasSpareRoom. The callback then runs
// when the write is stable or has failed.
func (s *Store) ChangeRoomLimit(to unit.Sector, hasSpareRoom bool, then func(ok bool)) {
	s.super.RoomLimit, s.super.HasSpareRoom = to, hasSpareRoom
	s.Sync(then)
}

// Peer returns the superblock's entry for a node.
func (s *Store) Peer(node int) md.Peer { return s.super.Peers[node] }

// State is what the flags of the superblock say of the volume.
type State struct {
	Disk      state.Disk
	Crashed   bool // A Primary has crashed here, or would count as crashed after a power cut.
	Unlogged  bool // Writes do not go through the activity log (al-updates no).
	IsWritten bool // A Primary, here or on a peer, may write so that only our activity log knows where.
}

// retirement is the clearing of PRIMARY_IND, after which an attach no longer applies the activity log.
type retirement struct {
	isUnderWay bool // The bitmap is being written for that.
	usedAgain  bool // A Primary has used the log since then, and may have set bits in pages that were done already.
	isSafe     bool // The bitmap is on disk at this moment.
}

// FollowState computes the flags of the superblock. Mirrors __drbd_set_state of 8.4. If the result is true, PRIMARY_IND
// is no longer needed but still set, and the caller must call RetireLog.
func (s *Store) FollowState(st State) (mustRetireLog bool) {
	was := s.super.Flags
	mustRetireLog = !st.IsWritten && was&md.PrimaryInd != 0 && !s.retirement.isSafe
	s.retirement.usedAgain = s.retirement.usedAgain || st.IsWritten
	f := was &^ (md.Consistent | md.PrimaryInd | md.WasUpToDate | md.CrashedPrimary | md.ALClean | md.ALDisabled)
	f |= flagIf(st.Disk > state.Inconsistent, md.Consistent) | flagIf(st.Disk > state.Outdated, md.WasUpToDate) |
		flagIf(st.Crashed, md.CrashedPrimary) | flagIf(st.Unlogged || s.move.isWanted, md.ALDisabled) |
		flagIf(st.IsWritten || mustRetireLog, md.PrimaryInd)
	if f&^was&md.PrimaryInd != 0 {
		s.alSeq.countReuseOfLog()
	}
	s.super.Flags, s.dirty = f, s.dirty || f != was
	return mustRetireLog
}

// RetireLog writes the bitmap, and then calls followAgain. A FollowState from within that call clears PRIMARY_IND,
// unless a Primary has come and gone meanwhile.
func (s *Store) RetireLog(followAgain func()) {
	r := &s.retirement
	if r.isUnderWay {
		return
	}
	r.isUnderWay, r.usedAgain = true, false
	if s.IsExternal() {
		s.FlushData(nil)
	}
	s.WriteBitmap(func(ok bool) {
		r.isUnderWay = false
		if ok {
			r.isSafe = !r.usedAgain
			followAgain()
			r.isSafe = false
		}
	})
}

// LacksData makes the superblock say Inconsistent without a change of the disk state. It is for a disk that is being
// given up, or being attached.
func (s *Store) LacksData() {
	s.super.Flags &^= stateFlags
	s.dirty = true
}

// PeerState is what the flags of a peer's entry say. Version 8 of the meta data has only the first two.
type PeerState struct {
	IsConnected, IsOutdated bool
	IsFenced                bool // A policy of fencing is configured.
	HasDisk                 bool // This is remembered for good.
}

// FollowPeer computes the flags of a peer's entry.
func (s *Store) FollowPeer(node int, st PeerState) {
	f := s.super.Peers[node].Flags &^ (md.PeerConnected | md.PeerOutdated | md.PeerFencing)
	f |= flagIf(st.IsConnected, md.PeerConnected) | flagIf(st.IsOutdated, md.PeerOutdated)
	if s.super.Version == md.V09 {
		f |= flagIf(st.IsFenced, md.PeerFencing) | flagIf(st.HasDisk, md.PeerDeviceSeen) | md.NodeExists
	}
	s.changePeerFlags(node, f)
}

func (s *Store) changePeerFlags(node int, to md.PeerFlags) {
	rec := &s.super.Peers[node]
	rec.Flags, s.dirty = to, s.dirty || to != rec.Flags
}

// MarkOutdated marks the disk of a node that is not configured as Outdated, which excludes it from quorum.
func (s *Store) MarkOutdated(node int) {
	s.changePeerFlags(node, s.super.Peers[node].Flags|md.PeerOutdated)
}

// UnmarkOutdated undoes MarkOutdated.
func (s *Store) UnmarkOutdated(node int) {
	s.changePeerFlags(node, s.super.Peers[node].Flags&^md.PeerOutdated)
}

// IsMarkedOutdated reports whether the superblock in memory has the node's disk as Outdated.
func (s *Store) IsMarkedOutdated(node int) bool {
	return s.super.Peers[node].Flags&md.PeerOutdated != 0
}

func flagIf[F ~uint32 | ~uint64](on bool, f F) F {
	if on {
		return f
	}
	return 0
}

// This part says what is on the disk.

// snapshot has the parts of a superblock that somebody waits for.
type snapshot struct {
	flags    md.Flags
	gen      uint64
	outdated nodes.Set
}

func snapshotOf(super *md.Superblock) snapshot {
	s := snapshot{flags: super.Flags, gen: super.CurrentUUID}
	for node := range super.Peers {
		s.outdated |= nodes.Of(node).If(super.Peers[node].Flags&md.PeerOutdated != 0)
	}
	return s
}

// newest returns the newer one of the two superblocks that an attach after a crash may find.
func (s *Store) newest() *snapshot {
	if s.queue.phase == superblock {
		return &s.storing
	}
	return &s.stored
}

const (
	stateFlags = md.Consistent | md.WasUpToDate             // These store the disk state.
	logFlags   = md.PrimaryInd | md.ALDisabled | md.ALClean // These decide whether an attach after a crash uses the log.
)

func (s *Store) hasStored(flags md.Flags) bool {
	now := s.super.Flags
	return ((s.stored.flags^now)|(s.newest().flags^now))&flags == 0
}

// HasStoredState reports whether an attach after a crash would find the disk's state as it is in memory.
func (s *Store) HasStoredState() bool { return s.hasStored(stateFlags) }

// HasStoredLogFlags reports whether an attach after a crash would treat the activity log as the superblock in memory
// asks. Just after a Primary has attached a disk, it may not.
//
// A flag counts as stored only if the last completed superblock has it, and also the one that is being written, because
// a crash may leave either.
func (s *Store) HasStoredLogFlags() bool { return s.hasStored(logFlags) }

// HasStoredGeneration reports whether an attach after a crash would find this generation.
func (s *Store) HasStoredGeneration(gen uint64) bool {
	return uuid.Same(s.stored.gen, gen) && uuid.Same(s.newest().gen, gen)
}

// MayBeStoredOutdated returns the nodes that an attach after a crash may find as Outdated.
func (s *Store) MayBeStoredOutdated() nodes.Set { return s.stored.outdated | s.newest().outdated }

// LastStored returns the flags, the generation and the Outdated nodes of the last superblock that is known to be
// stable.
func (s *Store) LastStored() (flags md.Flags, gen uint64, outdated nodes.Set) {
	return s.stored.flags, s.stored.gen, s.stored.outdated
}
