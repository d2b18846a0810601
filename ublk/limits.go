package ublk

import (
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/ublk/uapi"
)

// Limits are the queue limits of a disk, bytes unless said otherwise. Zero
// means that nothing is known or asked for.
type Limits struct {
	LogicalBlock  uint32 // 512 or 4096
	PhysicalBlock uint32
	IOMin, IOOpt  uint32
	MaxIO         uint32 // largest request

	DiscardGranularity uint32
	DiscardAlignment   uint32 // where granules begin
	MaxDiscard         uint64 // 0: no discard
	MaxWriteZeroes     uint64 // 0: no write-zeroes
	VolatileCache      bool   // completed writes need a flush to be durable
	Rotational         bool
	ReadOnly           bool
}

// page is the largest logical block and the smallest request the driver takes.
const page = 4096

// BufBytes is the max_io_buf_bytes for ADD_DEV: at most want, and no request
// that the disk below would have to split. At least a page.
func (l Limits) BufBytes(want uint32) uint32 {
	n := min(want, uapi.MaxIOBufBytes)
	if l.MaxIO != 0 {
		n = min(n, l.MaxIO)
	}
	return max(n&^(page-1), page)
}

// Params turns the limits into the driver's parameters for a disk of the given
// size. sectors: 512 bytes, whole logical blocks. maxIO: max_io_buf_bytes as
// ADD_DEV granted it.
func (l Limits) Params(sectors uint64, maxIO uint32) (uapi.Params, error) {
	logical := max(l.LogicalBlock, 512)
	if bits.OnesCount32(logical) != 1 || logical > page {
		return uapi.Params{}, fmt.Errorf("ublk: logical blocks of %d bytes: %w", logical, ErrUnsupported)
	}
	if sectors%uint64(logical>>9) != 0 {
		return uapi.Params{}, fmt.Errorf("ublk: a disk of %d sectors is not made of blocks of %d bytes", sectors, logical)
	}
	physical := max(l.PhysicalBlock, logical)
	p := uapi.Params{Types: uapi.ParamTypeBasic}
	p.Basic = uapi.ParamBasic{
		Attrs:           l.attrs(),
		LogicalBSShift:  shift(logical),
		PhysicalBSShift: shift(physical),
		IOMinShift:      shift(max(l.IOMin, physical)),
		IOOptShift:      shift(max(l.IOOpt, physical)),
		MaxSectors:      maxIO >> 9,
		DevSectors:      sectors,
	}
	if l.MaxDiscard > 0 || l.MaxWriteZeroes > 0 {
		p.Types |= uapi.ParamTypeDiscard
		p.Discard = uapi.ParamDiscard{
			Alignment:             l.DiscardAlignment,
			Granularity:           max(l.DiscardGranularity, logical),
			MaxSectors:            discardSectors(l.MaxDiscard, logical),
			MaxWriteZeroesSectors: discardSectors(l.MaxWriteZeroes, logical),
			MaxSegments:           1,
		}
	}
	return p, nil
}

// attrs returns the disk's attributes. A volatile cache always comes with FUA, because we make one write durable more
// cheaply than a flush would. The kernel ignores FUA without a cache.
func (l Limits) attrs() (a uint32) {
	if l.ReadOnly {
		a |= uapi.AttrReadOnly
	}
	if l.Rotational {
		a |= uapi.AttrRotational
	}
	if l.VolatileCache {
		a |= uapi.AttrVolatileCache | uapi.AttrFUA
	}
	return a
}

// shift is the largest power of two that divides n: an optimal size of three
// chunks becomes one chunk.
func shift(n uint32) uint8 { return uint8(bits.TrailingZeros32(n)) }

// maxDiscard keeps one operation from blocking a slow disk for long, 1 GiB.
const maxDiscard = 1 << 30

// discardSectors caps a limit of n bytes and rounds it to whole blocks.
func discardSectors(n uint64, logical uint32) uint32 {
	n = min(n, maxDiscard, uapi.MaxDiscardSectors<<9)
	return uint32(n/uint64(logical)*uint64(logical)) >> 9
}
