package md

import (
	"math"
	"sort"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/unit"
)

// Placement is the meta-disk index, which says on which device the meta data lie, and where. A value of 0 or more
// selects an area of 128 MiB on a device that several volumes share.
type Placement int32

const (
	Internal     Placement = -1 // DRBD_MD_INDEX_INTERNAL: at the end of the data device
	FlexExternal Placement = -2 // DRBD_MD_INDEX_FLEX_EXT: a device of its own
	FlexInternal Placement = -3 // DRBD_MD_INDEX_FLEX_INT: the same as Internal
)

func (p Placement) internal() bool { return p == Internal || p == FlexInternal }

const (
	// BlockSize is the size of the superblock in bytes, and what everything
	// is aligned to.
	BlockSize = 4096

	// IndexedBytes is the share of a volume on a device with indexed meta data.
	IndexedBytes = 128 << 20

	// MinDevice is the smallest device that takes meta data, in bytes.
	MinDevice = 68 << 10

	blockSectors = BlockSize / unit.SectorSize
	maxCapacity  = 1 << 50 // 1 PiB
)

// Shape holds the parameters that determine the position and size of each part of the meta data.
type Shape struct {
	Placement   Placement
	Capacity    uint64 // bytes of the device that carries the meta data
	MaxPeers    uint32 // bitmap slots; 1 in version 8
	Ring        actlog.Ring
	BytesPerBit uint32 // a power of two, 4 KiB to 1 MiB
}

// Layout says where on the device everything is. Offsets and lengths without
// another unit are bytes.
type Layout struct {
	Superblock uint64
	AL         uint64 // activity log area, Ring.Blocks() blocks
	ALBytes    uint64
	Bitmap     uint64
	BitmapRoom uint64 // room for the bitmap of all slots

	// MaxData is the largest possible data area. With internal meta data, it is the rest of the device. With
	// external meta data, it is as much as the bitmap can cover.
	MaxData unit.Sector

	// These fields have the form that the superblock stores. They count sectors, and the offsets are relative to the
	// superblock.
	MDSize   uint32
	ALOffset int32
	BMOffset int32
}

// Locate returns the byte offset of the superblock on a device of capacity
// bytes. Mirrors drbd_md_ss.
func Locate(p Placement, capacity uint64) (uint64, error) {
	if capacity < MinDevice {
		return 0, refuse(TooSmall, "%d bytes, at least %d are needed", capacity, MinDevice)
	}
	switch {
	case p.internal():
		return (capacity - BlockSize) &^ (BlockSize - 1), nil
	case p == FlexExternal:
		return 0, nil
	case p < 0:
		return 0, refuse(Invalid, "meta-disk index %d", p)
	}
	at := uint64(p) * IndexedBytes
	if at+IndexedBytes > capacity {
		return 0, refuse(TooSmall, "index %d ends at byte %d of %d", p, at+IndexedBytes, capacity)
	}
	return at, nil
}

func roundUp(n, to uint64) uint64 { return (n + to - 1) / to * to }

// BitmapBytes returns the size of the bitmap of all slots on disk for a data
// area of size sectors (bm_bytes of drbdmeta).
func BitmapBytes(size unit.Sector, bytesPerBit, slots uint32) uint64 {
	spb := uint64(bytesPerBit / unit.SectorSize)
	perPeer := roundUp((uint64(size)+spb-1)/spb, 64)
	return roundUp(perPeer/8*uint64(slots), BlockSize)
}

// Layout returns where the meta data of this shape lie. Mirrors
// drbd_md_set_sector_offsets and re_initialize_md_offsets of drbdmeta.
func (s Shape) Layout() (Layout, error) {
	at, err := Locate(s.Placement, s.Capacity)
	if err != nil {
		return Layout{}, err
	}
	if err := s.check(); err != nil {
		return Layout{}, err
	}
	if s.Placement.internal() {
		return s.internal(at)
	}
	return s.external(at)
}

func (s Shape) check() error {
	bpb := s.BytesPerBit
	switch {
	case s.Capacity > maxCapacity:
		return refuse(Invalid, "device of %d bytes, at most %d are supported", s.Capacity, uint64(maxCapacity))
	case s.MaxPeers < 1 || s.MaxPeers > maxMaxPeers:
		return refuse(Invalid, "max-peers value %d out of bounds", s.MaxPeers)
	case bpb < 4096 || bpb > 1<<20 || bpb&(bpb-1) != 0:
		return refuse(Invalid, "bm-byte-per-bit %d", bpb)
	case s.Placement >= 0 && (s.Ring != actlog.DefaultRing || bpb != 4096):
		return refuse(Invalid, "indexed meta data have one activity log stripe of 32 KiB and 4096 bytes per bit")
	}
	return checkRing(s.Ring)
}

const maxRingBlocks = 4194304 // 16 GiB

func checkRing(r actlog.Ring) error {
	n := uint64(r.Stripes) * uint64(r.StripeBlocks)
	if n < 8 || n > maxRingBlocks {
		return refuse(Invalid, "activity log of %d stripes of %d blocks", r.Stripes, r.StripeBlocks)
	}
	return nil
}

// internal returns the layout of internal meta data. It sizes the bitmap for the whole device, including the meta
// data. For some device sizes, any other choice would put the bitmap where DRBD does not expect it.
func (s Shape) internal(at uint64) (Layout, error) {
	al := uint64(s.Ring.Blocks()) * BlockSize
	bm := BitmapBytes(unit.SectorsOf(s.Capacity), s.BytesPerBit, s.MaxPeers)
	if at < al+bm {
		return Layout{}, refuse(TooSmall, "%d bytes of meta data on a device of %d", al+bm+BlockSize, s.Capacity)
	}
	l := Layout{Superblock: at, AL: at - al, ALBytes: al, Bitmap: at - al - bm, BitmapRoom: bm}
	l.MaxData = unit.SectorsOf(l.Bitmap)
	l.MDSize = uint32((al + bm + BlockSize) / unit.SectorSize)
	l.ALOffset = -int32(al / unit.SectorSize)
	l.BMOffset = -int32((al + bm) / unit.SectorSize)
	return l, nil
}

func (s Shape) external(at uint64) (Layout, error) {
	al := uint64(s.Ring.Blocks()) * BlockSize
	size := uint64(IndexedBytes)
	if s.Placement == FlexExternal {
		size = s.Capacity
	}
	if size < al+2*BlockSize {
		return Layout{}, refuse(TooSmall, "activity log of %d bytes on a device of %d", al, size)
	}
	if size/unit.SectorSize > math.MaxUint32 {
		return Layout{}, refuse(Invalid, "meta data device of %d bytes", size)
	}
	l := Layout{Superblock: at, AL: at + BlockSize, ALBytes: al, Bitmap: at + BlockSize + al}
	l.BitmapRoom = (size - BlockSize - al) &^ (BlockSize - 1)
	bits := l.BitmapRoom / 8 / uint64(s.MaxPeers) * 64 // whole 64-bit words of each slot
	l.MaxData = unit.Sector(bits * uint64(s.BytesPerBit/unit.SectorSize))
	l.MDSize = uint32(size / unit.SectorSize)
	l.ALOffset = blockSectors
	l.BMOffset = int32((BlockSize + al) / unit.SectorSize)
	return l, nil
}

// GrowthFor returns by how many bytes the device has to grow until meta data of this shape leave size sectors for data. It
// returns false if no device is large enough.
func (s Shape) GrowthFor(size unit.Sector) (uint64, bool) {
	grown := func(blocks int) (Layout, error) {
		larger := s
		larger.Capacity += uint64(blocks) * BlockSize
		return larger.Layout()
	}
	blocks := sort.Search(min(maxCapacity/BlockSize, math.MaxInt), func(blocks int) bool {
		l, err := grown(blocks)
		return err != nil || l.MaxData >= size // A device that is too large has no layout.
	})
	l, err := grown(blocks)
	return uint64(blocks) * BlockSize, err == nil && l.MaxData >= size
}

// DefaultShape is the shape with one activity log stripe of 32 KiB and 4 KiB for
// each bit.
func DefaultShape(p Placement, capacity uint64, maxPeers uint32) Shape {
	return Shape{p, capacity, maxPeers, actlog.DefaultRing, unit.BlockSize}
}
