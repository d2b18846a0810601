package replication

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// CmdKind is what an administrator wants.
type CmdKind uint8

// Commands. The fields of Command that count stand behind each.
const (
	CmdNone           CmdKind = iota
	CmdNewVolume              // Vol, Vote
	CmdDelVolume              // Vol
	CmdNewPeer                // Peer, Net: makes a connection, StandAlone; the Reply's Text is empty, ConnOf finds it
	CmdDelPeer                // Peer
	CmdResOpts                // Res
	CmdNetOpts                // Peer, Net
	CmdDiskOpts               // Vol, Disk
	CmdPeerDeviceOpts         // Peer, Vol, PeerDev
	CmdAttach                 // Vol, Attach
	CmdDetach                 // Vol, Force, Attach.Pages (of a disk that hangs: what it has of the old ones stays as it is)
	CmdConnect                // Peer, Net.DiscardMyData, Net.Tentative
	CmdDisconnect             // Peer, Force
	CmdPrimary                // Force
	CmdSecondary              // Force: frozen requests fail, and all that come
	CmdInvalidate             // Vol
	CmdInvalidatePeer         // Peer, Vol
	CmdPauseSync              // Peer, Vol
	CmdResumeSync             // Peer, Vol
	CmdSuspendIO              // Vol is ignored: the resource
	CmdResumeIO               //
	CmdOutdate                // Vol
	CmdNewCurrentUUID         // Vol, ClearBitmap, Force (force-resync)
	CmdVerify                 // Peer, Vol, Start, Stop
	CmdResyncAfter            // Vol, Force: resyncs of the volume wait for another one
	CmdResize                 // Vol, Size, Force (assume peer has space), NoResync (assume clean), Capacity, Asked
	CmdPin                    // Vol, Force: it has a block device that can't change its size; else it has none any more. Block
	CmdResumePrimary          // Exposed: the engine before us was Primary; before CmdConnect, and CmdPrimary follows
	CmdHandOver               // the engine will be stopped, another goes on with the block devices: drain
	CmdForgetPeer             // Peer, which is not configured
	CmdBeginReading           // applications read, also while we are Secondary
	CmdEndReading             // they have gone
	CmdAdmit                  // Vol, Refused: the answer to Effects.Knock
	CmdResyncLimit            // Vol, Force: resyncs of the volume wait until the node runs fewer
	CmdOpeners                // Peer, Openers: the answer to a Knock with Promotion
	CmdVoteStored             // Vol, Unstored: the answer to a StoreVote
)

// Shown is what applications saw of a volume.
type Shown struct {
	UUID    uint64 // the exposed data generation
	Strayed bool   // writes were completed that the volume's own disk does not have
}

// VerifyFrom stands for a Command.Start or Stop that was not given.
const VerifyFrom = ^unit.Sector(0)

// Command is an administrator's wish. It is answered by exactly one Reply
// with its ID, perhaps much later.
type Command struct {
	Kind        CmdKind
	ID          uint64
	Vol         int
	Peer        uint8 // node-id
	Force       bool
	ClearBitmap bool
	KeepBitmap  bool // invalidate, from level 120 on: only what has a bit is synchronised
	FromPeer    bool // invalidate: Peer is asked to be the source
	NoResync    bool
	Client      bool   // new volume, detach: it is meant to have no disk
	Asked       bool   // the answer to Effects.Resize
	Auto        bool   // primary: an opener wants it, no administrator
	Undo        bool   // secondary: the promotion before came to nothing, nobody had a device to open
	Block       uint32 // logical block of the block device that is there, in bytes
	Size        unit.Sector
	Start, Stop unit.Sector   // of an online verify; VerifyFrom: where the last one stopped, at the end of the volume
	Exposed     map[int]Shown // by volume: what applications saw

	Attach   *Attach
	Capacity *Capacity // nil: as before
	Net      *NetConf
	Disk     *DiskConf
	PeerDev  *PeerDeviceConf
	Res      *ResOpts
	Refused  *Knock // nil: it was granted

	Vote       []byte // of CmdNewVolume: the Data of the volume's last StoreVote, nil if there is none
	Unrecorded bool   // of CmdResumePrimary: the engine before this one kept no votes
	Unstored   bool   // of CmdVoteStored: the vote could not be stored

	Openers Openers // of CmdOpeners
	Failed  int     // of CmdAdmit, set by the core before it replies: how many requests it has failed
}

func (cmd *Command) dds() (dds uint16) {
	if cmd.Force {
		dds |= wire.DDSFForced
	}
	if cmd.NoResync {
		dds |= wire.DDSFNoResync
	}
	return dds
}

// Attach hands a backing device, its meta data and the memory for their I/O to
// the core. The shell opened, checked and read everything: the activity log is
// applied (drbdmeta apply-al), Bitmap is loaded.
type Attach struct {
	Super    md.Superblock
	Layout   md.Layout
	Bitmap   *bitmap.Bitmap
	Limits   QueueLimits
	Conf     DiskConf
	Pages    []byte      // page-aligned memory for meta-data writes: at least MetaPages pages, the core's until detached
	MaxSize  unit.Sector // what the device offers: usable sectors
	Spare    []uint64    // zeroes, for the bitmap of a volume that grows to MaxSize; nil: it takes heap memory
	ReadOnly bool
}

// MetaPages is how many 4 KiB pages Attach.Pages needs.
const MetaPages = 2 + bitmapPagesInFlight

const bitmapPagesInFlight = 16

// Capacity is what a backing device in use offers now: it has grown, or its meta
// data are to get another activity log.
type Capacity struct {
	Layout  md.Layout
	Ring    actlog.Ring
	MaxSize unit.Sector // usable sectors
	Spare   []uint64    // zeroes, for the bitmap of a volume that grows to MaxSize; nil: heap memory
}

// Resize asks the shell to look how large the backing device of a volume is now,
// since a peer resizes the volume. The answer is CmdResize with Asked.
type Resize struct {
	Vol int
}

// Knock tells the shell that a request waits at a Secondary. The answer is one CmdAdmit, after
// CmdPrimary or CmdBeginReading if the request is to be served.
//
// A Knock with Promotion is about no request: Peer wants to become Primary, and the shell is to
// find out whether anybody has a volume open here. The answer is one CmdOpeners.
type Knock struct {
	Vol   int
	Write bool

	Promotion bool
	Peer      uint8 // node-id
}

// Openers is what the shell has found out about the users of a resource's volumes.
type Openers uint8

const (
	// OpenersSome says that a volume is open, or that the shell could not find out.
	OpenersSome Openers = iota
	// OpenersAdmitted says that nobody has a volume open except those for whom the shell has
	// given CmdBeginReading, and will give CmdEndReading.
	OpenersAdmitted
	// OpenersNone says that nobody has a volume open. It stands for CmdEndReading.
	OpenersNone
)
