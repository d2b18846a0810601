package replication

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file defines the commands that the shell, the code around the core that does all I/O, gives to the core in an
// EvCommand. Some come from an administrator. Others report what the shell has noticed, or answer a question that the
// core has asked in its Effects. command_dispatch.go carries them out. The engine is the shell in the daemon, and it is
// replaced together with its core when the daemon restarts.

// CmdKind says which command a Command is.
type CmdKind uint8

// The comment on each command lists the fields of Command that it uses.
const (
	CmdNone           CmdKind = iota
	CmdNewVolume              // Vol, Vote, CacheTrusted
	CmdDelVolume              // Vol
	CmdNewPeer                // Peer, Net. It makes a StandAlone connection, which ConnOf finds. The Reply has no Text.
	CmdDelPeer                // Peer
	CmdResOpts                // Res
	CmdNetOpts                // Peer, Net
	CmdDiskOpts               // Vol, Disk
	CmdPeerDeviceOpts         // Peer, Vol, PeerDev
	CmdAttach                 // Vol, Attach
	// Vol, Force, Attach.Pages. A disk that hangs gets new pages, so that the old ones, which the kernel may
	// still use, stay unchanged.
	CmdDetach
	CmdConnect        // Peer, Net.DiscardMyData, Net.Tentative
	CmdDisconnect     // Peer, Force, Stays
	CmdPrimary        // Force
	CmdSecondary      // Force, which fails the suspended requests and all later ones.
	CmdInvalidate     // Vol
	CmdInvalidatePeer // Peer, Vol
	CmdPauseSync      // Peer, Vol
	CmdResumeSync     // Peer, Vol
	CmdSuspendIO      // Vol is ignored, because the whole resource is suspended.
	CmdResumeIO       // No fields.
	CmdOutdate        // Vol
	CmdNewCurrentUUID // Vol, ClearBitmap, Force (force-resync)
	CmdVerify         // Peer, Vol, Start, Stop
	CmdResyncAfter    // Vol, Force. With Force, the volume's resyncs wait for another resync.
	CmdResize         // Vol, Size, Force (assume peer has space), NoResync (assume clean), Capacity, Asked, IsTrial, KeepsSize, KeepsData, Zeroes, IsZeroing
	// Vol, Force, Block. With Force, the volume has a block device that cannot be resized. Without, it has
	// none any more.
	CmdPin
	CmdResumePrimary // Exposed. The previous engine was Primary. This comes before CmdConnect, and CmdPrimary follows.
	CmdHandOver      // Drains I/O, because the engine will stop and another one takes over the block devices.
	CmdForgetPeer    // Peer, which must not be configured.
	CmdBeginReading  // Applications begin to read, even if we are Secondary.
	CmdEndReading    // Those readers have gone.
	CmdAdmit         // Vol, Refused. It answers an AccessQuery about a request.
	CmdResyncLimit   // Vol, Force. With Force, the volume's resyncs wait until the node runs fewer resyncs.
	CmdOpeners       // Peer, Openers. It answers an AccessQuery with Promotion.
	CmdVoteStored    // Vol, Of, Unstored. It answers a StoreVote.
	CmdFlushFailed   // Vol. The flush before an attach has failed, so the shell has given that attach up.
	CmdCompare       // Vol, Compare. The Reply has Comparison.
	CmdCloseChecked  // Peer. It answers an AccessQuery with Disconnect.
	CmdChecksumEpoch // Vol, ChecksumEpoch, Capacity with the present layout. The Reply waits until the epoch is stable.
	CmdRenewLeases   // A Primary asks for its leases as a read would. VolumeFacts.ConfirmedAt has the result.
	CmdUsers         // Users. It reports a change in the applications that have a volume of a Secondary open.
	CmdLimitRoom     // Vol, Size, Zeroes, KeepsData. The disk offers no more than Size. The Reply waits until that is stable.
)

// Shown describes the data that a Primary's applications saw on a volume. DRBD calls them the exposed data. The shell
// passes it from one core to the next when an engine is replaced.
type Shown struct {
	UUID            uint64 // The exposed data generation.
	DiskLacksWrites bool   // Writes were completed that the volume's own disk does not have.

	// Unseen is a generation of a pair that may have reached the volume's disk as that disk failed, and in
	// which applications saw nothing. It is 0 if there is none.
	Unseen uint64
	// WroteAlone says that a pair's peer lacks a write that was answered in the exposed generation, even if
	// that peer has this generation.
	WroteAlone bool

	// Unstable has a bit for each node-id whose disk may have answered writes in its volatile cache alone.
	Unstable uint32
	// WritesLost says that such writes may have been lost, so that flushes fail.
	WritesLost bool

	// Added says that the volume was added to a Primary, which has yet to win its first term there.
	Added bool
}

// VerifyFrom stands for a Command.Start or Stop that was not given.
const VerifyFrom = ^unit.Sector(0)

// Command is a request from an administrator or from the shell. Exactly one Reply with its ID answers it,
// perhaps much later.
type Command struct {
	Kind          CmdKind
	ID            uint64
	Vol           int
	Peer          uint8 // The peer's node-id.
	Force         bool
	Stays         bool // The disconnect is a command of its own, and no step of taking the resource down.
	ClearBitmap   bool
	KeepBitmap    bool // For invalidate, from protocol level 120 on: only the marked blocks are resynced.
	FromPeer      bool // For invalidate: Peer is asked to be the source.
	NoResync      bool
	Client        bool   // For a new volume or a detach: the volume is meant to have no disk.
	Asked         bool   // The command answers Effects.Resize.
	IsTrial       bool   // For resize: only make the checks that come before any change.
	KeepsSize     bool   // For resize: only move the meta data. A peer that has asked goes on waiting.
	InUse         bool   // With Asked: the backing device has more room, but the block device is in use and cannot grow.
	KeepsData     bool   // For resize: no disk zeroes its new room. For CmdLimitRoom: md.Superblock.HasSpareRoom.
	Zeroes        bool   // For resize: all disks zero their new space; see ResizeLater. For CmdLimitRoom: the added space is zero.
	IsZeroing     bool   // For resize: our disk has not finished zeroing its new space.
	Auto          bool   // For primary: an opener of the device wants the promotion, not an administrator.
	Undo          bool   // For secondary: undo the last promotion, which failed before anybody could open a device.
	Block         uint32 // The logical block size of the existing block device, in bytes.
	Size          unit.Sector
	ChecksumEpoch md.ChecksumEpoch
	// The range of an online verify. With VerifyFrom it starts where the last one stopped, and stops at the
	// end of the volume.
	Start, Stop unit.Sector
	Exposed     map[int]Shown // What applications saw, by volume number.

	Attach   *Attach
	Capacity *Capacity // nil if the capacity has not changed.
	Net      *NetConf
	Disk     *DiskConf
	PeerDev  *PeerDeviceConf
	Res      *ResOpts
	Compare  *compare.Request
	Refused  *AccessQuery // The query that the shell has refused, or nil if it was granted.

	Vote           []byte   // For CmdNewVolume: the Data of the volume's last StoreVote, or nil if there is none.
	HighWaterMarks []byte   // For CmdNewVolume: the same for its last StoreVote with OfHighWaterMarks.
	Generation     []byte   // For CmdNewVolume: the same for its last StoreVote with OfGeneration.
	CacheTrusted   bool     // For CmdNewVolume: the volume's last CacheNote of this boot.
	Unrecorded     bool     // For CmdResumePrimary: the previous engine kept no votes.
	KeepRecord     bool     // For CmdForgetPeer: no administrator has typed the command, so it ends no record.
	Unstored       bool     // For CmdVoteStored: the vote could not be stored.
	Of             VotePart // For CmdVoteStored: as in the StoreVote.

	Openers   Openers   // For CmdOpeners.
	Users     Users     // For CmdUsers.
	Staleness Staleness // For CmdUsers with UsersInherited.
	Failed    int       // For CmdAdmit: how many requests the core has failed. The core sets it before it replies.
}

// dds returns the flags of a resize as P_SIZES carries them.
func (cmd *Command) dds() (dds uint16) {
	if cmd.Force {
		dds |= wire.DDSFForced
	}
	if cmd.NoResync {
		dds |= wire.DDSFNoResync
	}
	return dds
}

// Attach hands a backing device, its meta data and the memory for meta-data I/O to the core. The shell has
// opened, checked and read everything: it has flushed the backing device, applied the activity log (as drbdmeta
// apply-al does) and loaded Bitmap.
type Attach struct {
	Super   md.Superblock
	Layout  md.Layout
	Bitmap  *bitmap.Bitmap
	Limits  QueueLimits
	Conf    DiskConf
	Pages   []byte      // Page-aligned memory for meta-data writes, at least MetaPages pages. The core owns it until the detach.
	MaxSize unit.Sector // The usable size of the device, in sectors.
	Spare   []uint64    // Optional memory for a larger bitmap. Without it, a growing bitmap finds its own.
	ALSeq   actlog.Seq  // What the activity log on disk has counted.

	ZeroedFrom unit.Sector // If it is not 0, the shell has just zeroed the disk from there up to Super.RoomLimit.
}

// MetaPages is how many 4 KiB pages Attach.Pages needs.
const MetaPages = store.Pages

// Capacity is what an attached backing device offers now, after it has grown or when its meta data are to get
// another activity log.
type Capacity struct {
	Layout  md.Layout
	Ring    actlog.Ring
	MaxSize unit.Sector // The usable size of the device, in sectors.
	Spare   []uint64    // Optional memory for a larger bitmap, like Attach.Spare.
}

// Resize asks the shell to measure the backing device of a volume, because a peer is resizing the volume. The
// answer is CmdResize with Asked.
type Resize struct {
	Vol  int
	Size unit.Sector // The size that the peer asks for, or 0 for all that the disks offer.

	// TooSmall says that this is no resize: a peer needs the room that our disk's checksums take. The answer is then a
	// CmdChecksumEpoch that gives the checksums up.
	TooSmall bool
	// HasGrown says that this is no resize: the volume has Size on a peer already. The answer is then a CmdLimitRoom.
	HasGrown bool

	// These three are Zeroes, KeepsData and NoResync of the peer's command.
	Zeroes, KeepsData, AssumesClean bool
}

// AccessQuery asks the shell about the applications on this node. It has three forms.
//
// A plain query says that a request is waiting on a Secondary. The answer is one CmdAdmit. If the request is to be
// served, the shell gives CmdPrimary or CmdBeginReading first.
//
// A query with Promotion says that Peer wants to become Primary, and asks whether anybody has a volume open on this
// node. The answer is one CmdOpeners.
//
// A query with Disconnect says that Peer wants to disconnect from this Primary, which an open has promoted. The shell
// demotes the node if its last user has gone, and then answers with one CmdCloseChecked.
type AccessQuery struct {
	Vol   int
	Write bool

	Promotion  bool
	Disconnect bool
	Peer       uint8 // node-id
}

// Openers is what the shell has found out about the users of a resource's volumes.
type Openers uint8

const (
	// OpenersSome says that a volume is open, or that the shell could not find out.
	OpenersSome Openers = iota
	// OpenersAdmitted says that nobody has a volume open except those for whom the shell has
	// given CmdBeginReading, and will give CmdEndReading.
	OpenersAdmitted
	// OpenersNone says that nobody has a volume open. This answer also has the effect of CmdEndReading.
	OpenersNone
)

// Users is the change that a CmdUsers reports. CmdEndReading reports that all users have gone.
type Users uint8

const (
	// UsersSeen says that a volume may be open. The opener could have dirty pages even if it has issued no request.
	UsersSeen Users = iota
	// UsersInherited says that users from the time of the previous core may remain. Command.Staleness is how that core
	// evaluated them.
	UsersInherited
	// UsersReplaced says that all users have gone, and that new ones have come who have cached nothing yet.
	UsersReplaced
)
