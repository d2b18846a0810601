package md

import (
	"encoding/binary"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/unit"
)

// Version is the version of the format on disk.
type Version uint8

const (
	V08 Version = 8 // DRBD 8.4: one peer, two history UUIDs
	V09 Version = 9 // DRBD 9
)

func (v Version) String() string {
	if v == V08 {
		return "v08"
	}
	return "v09"
}

const (
	// MaxNodes is the number of peer records (DRBD_PEERS_MAX): one for each
	// node id.
	MaxNodes = 32

	// HistoryUUIDs is the number of history UUIDs of version 9; version 8
	// keeps the first two.
	HistoryUUIDs   = 32
	historyUUIDs84 = 2

	maxMaxPeers = MaxNodes - 1

	// JustCreated is the current UUID of fresh meta data (UUID_JUST_CREATED).
	JustCreated = 4
)

// Peer is the superblock's record of one node. Its index in Superblock.Peers is the node id.
type Peer struct {
	BitmapUUID   uint64 // The current UUID when tracking began, or the day-0 UUID. It is 0 if the peer is in sync.
	BitmapDagtag uint64
	Flags        PeerFlags
	BitmapIndex  int32 // The peer's bitmap slot, or -1 if it has none.
}

// Superblock is the decoded meta data block. It holds what is on disk, rather than what the kernel would have in
// memory, so Decode never sets HaveBitmap.
type Superblock struct {
	Version       Version
	EffectiveSize unit.Sector // The last agreed size (la-size-sect), or 0 if no size was ever agreed.
	CurrentUUID   uint64
	Members       uint64 // The nodes in our partition when the superblock was last written (since DRBD 9.2).
	DeviceUUID    uint64 // DeviceUUID serves to recognise a device that was moved.
	Flags         Flags

	// These fields count sectors, and the offsets are relative to the superblock. See Layout.
	MDSize   uint32
	ALOffset int32
	BMOffset int32

	ALExtents      uint32 // al-extents of the last attach
	BytesPerBit    uint32
	PeerMaxBioSize uint32 // The last negotiated request size, in bytes.
	MaxPeers       uint32 // The number of bitmap slots.
	NodeID         int32  // Our own node id, or -1 if none is assigned.
	Ring           actlog.Ring

	Peers   [MaxNodes]Peer
	History [HistoryUUIDs]uint64 // The newest entry comes first. An unused entry is 0.

	Findings      Findings
	ChecksumEpoch ChecksumEpoch // Version 8 has none.

	// RoomLimit is the most that the disk may offer to its volume. The space beyond it has never belonged to a volume,
	// and is zeroed before the limit rises. It is 0 for a disk that offers all its space as it is, as in DRBD. Version
	// 8 has no limit.
	RoomLimit unit.Sector
	// HasSpareRoom says that the room beyond RoomLimit was there before the volume, on a disk whose data were kept. So it is
	// zeroed only when a growth needs it, and not at an attach.
	HasSpareRoom bool

	// LastUsedByUrbd is set by the daemon's attach. It lies in reserved fields, so an attach by kernel DRBD clears it.
	LastUsedByUrbd bool
}

// freshALExtents is what drbdmeta puts into new meta data.
const freshALExtents = 257

// New returns the superblock of fresh meta data, as create-md writes it.
func New(v Version, s Shape) (Superblock, error) {
	l, err := s.Layout()
	if err != nil {
		return Superblock{}, err
	}
	if v == V08 && s.MaxPeers != 1 {
		return Superblock{}, refuse(Invalid, "v08 meta data have one peer, not %d", s.MaxPeers)
	}
	if v == V08 && s.BytesPerBit != unit.BlockSize {
		return Superblock{}, refuse(Invalid, "v08 meta data have %d bytes per bit, not %d", unit.BlockSize, s.BytesPerBit)
	}
	sb := Superblock{
		Version:     v,
		CurrentUUID: JustCreated,
		Flags:       ALClean,
		ALExtents:   freshALExtents,
		BytesPerBit: s.BytesPerBit,
		MaxPeers:    s.MaxPeers,
		NodeID:      -1,
		Ring:        s.Ring,
	}
	sb.SetLayout(l)
	for i := range sb.Peers {
		sb.Peers[i].BitmapIndex = -1
	}
	if v == V08 {
		sb.Peers[0].BitmapIndex = 0
	}
	return sb, nil
}

// SetLayout copies the size and the offsets of l into the superblock, for fresh meta data or after a resize.
func (sb *Superblock) SetLayout(l Layout) {
	sb.MDSize, sb.ALOffset, sb.BMOffset = l.MDSize, l.ALOffset, l.BMOffset
}

// Shape returns the shape of these meta data on a device of capacity bytes.
func (sb *Superblock) Shape(p Placement, capacity uint64) Shape {
	return Shape{p, capacity, sb.MaxPeers, sb.Ring, sb.BytesPerBit}
}

// Unclean reports whether the activity log may name extents that had writes in flight. Such a log must be replayed
// at attach, or applied by a tool.
func (sb *Superblock) Unclean() bool { return sb.Flags&ALClean == 0 }

// CrashedWithoutLog reports whether a Primary may have had writes in flight that neither the activity log nor the bitmap names.
func (sb *Superblock) CrashedWithoutLog() bool {
	const unlogged = PrimaryInd | ALDisabled
	return sb.Unclean() && sb.Flags&unlogged == unlogged && (sb.Version == V08 || sb.Flags&CrashedPrimary != 0)
}

// Bits returns the number of bits of each bitmap slot on disk.
func (sb *Superblock) Bits() unit.Bit {
	spb := unit.Sector(sb.BytesPerBit / unit.SectorSize)
	return unit.Bit((sb.EffectiveSize + spb - 1) / spb)
}

// Magic numbers, at the same place in all versions.
const (
	offMagic = 0x3c

	magic07        = 0x8374026a // also at another offset, see offMagic07
	magic08        = 0x8374026b
	magic84Unclean = 0x8374026c // DRBD_MD_MAGIC_84_UNCLEAN
	magic09        = 0x8374026d

	offMagic07 = 0x1c
)

// Decode reads a superblock of BlockSize bytes of version 8 or 9.
//
// An error is an *Error with the problem NoSignature, UnknownVersion, Invalid or UnknownFeature. Decode does not
// verify that the superblock fits its device; Check does that. Decode panics if the capacity of block is less than
// BlockSize. Mirrors drbd_md_decode.
func Decode(block []byte) (Superblock, error) {
	block = block[:BlockSize:BlockSize]
	var sb Superblock
	switch magic := binary.BigEndian.Uint32(block[offMagic:]); {
	case magic == magic09:
		sb.decode09(block)
	case magic == magic08 || magic == magic84Unclean:
		sb.decode08(block)
	case magic == magic07, binary.BigEndian.Uint32(block[offMagic07:]) == magic07:
		return sb, refuse(UnknownVersion, "meta data of version 7")
	case magic > magic09 && magic < magic09+16:
		return sb, refuse(UnknownVersion, "meta data of a later version, magic %#x", magic)
	default:
		return sb, refuse(NoSignature, "magic %#x", magic)
	}
	if err := sb.valid(); err != nil {
		return sb, err
	}
	return sb, checkBlockFlags(block)
}

// valid checks the fields that do not depend on the device.
func (sb *Superblock) valid() error {
	switch {
	case sb.MaxPeers < 1 || sb.MaxPeers > maxMaxPeers:
		return refuse(Invalid, "max-peers value %d out of bounds", sb.MaxPeers)
	case sb.NodeID < -1 || sb.NodeID >= MaxNodes:
		return refuse(Invalid, "device node-id value %d out of bounds", sb.NodeID)
	case sb.BytesPerBit < 4096 || sb.BytesPerBit > 1<<20 || sb.BytesPerBit&(sb.BytesPerBit-1) != 0:
		return refuse(Invalid, "bm-byte-per-bit %d", sb.BytesPerBit)
	}
	if err := checkRing(sb.Ring); err != nil {
		return err
	}
	return sb.validSlots()
}

// validSlots checks that each bitmap slot has at most one owner.
func (sb *Superblock) validSlots() error {
	var taken uint32
	for n := range sb.Peers {
		i := sb.Peers[n].BitmapIndex
		if i == -1 {
			continue
		}
		if i < 0 || i >= int32(sb.MaxPeers) {
			return refuse(Invalid, "peer %d has bitmap slot %d of %d", n, i, sb.MaxPeers)
		}
		if taken>>i&1 != 0 {
			return refuse(Invalid, "peer %d shares bitmap slot %d", n, i)
		}
		taken |= 1 << i
	}
	return nil
}

// Encode writes the superblock to dst, which has to hold BlockSize bytes;
// reserved fields, padding and unknown flags become zero. Version 8 gets the clean magic only
// with ALClean set. Mirrors drbd_md_encode_9 and drbd_md_encode_84.
func (sb *Superblock) Encode(dst []byte) {
	dst = dst[:BlockSize]
	clear(dst)
	if sb.Version == V08 {
		sb.encode08(dst)
	} else {
		sb.encode09(dst)
	}
	ClearUnknown(dst)
}
