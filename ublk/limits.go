package ublk

import (
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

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

// LowerLimits reads the limits of the block device at path from sysfs, those of
// the whole disk if it is a partition.
func LowerLimits(path string) (Limits, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return Limits{}, fmt.Errorf("limits of %s: %w", path, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return Limits{}, fmt.Errorf("limits of %s: not a block device", path)
	}
	dir := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev))
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return Limits{}, fmt.Errorf("limits of %s: %w", path, err)
	}
	return readLimits(dir)
}

// readLimits reads a disk's or partition's directory in sysfs.
func readLimits(dir string) (Limits, error) {
	queue := filepath.Join(dir, "queue")
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		queue = filepath.Join(filepath.Dir(dir), "queue")
	}
	r := attrReader{dir: queue}
	l := Limits{
		LogicalBlock:       uint32(r.number("logical_block_size")),
		PhysicalBlock:      uint32(r.number("physical_block_size")),
		IOMin:              uint32(r.number("minimum_io_size")),
		IOOpt:              uint32(r.number("optimal_io_size")),
		MaxIO:              uint32(r.number("max_sectors_kb")) << 10,
		DiscardGranularity: uint32(r.number("discard_granularity")),
		MaxDiscard:         r.number("discard_max_bytes"),
		MaxWriteZeroes:     r.number("write_zeroes_max_bytes"),
		VolatileCache:      r.text("write_cache") == "write back",
		Rotational:         r.number("rotational") != 0,
	}
	ro := attrReader{dir: dir}
	l.ReadOnly = ro.number("ro") != 0
	return l, errors.Join(r.err, ro.err)
}

// attrReader reads attributes and keeps the first error.
type attrReader struct {
	dir string
	err error
}

func (r *attrReader) text(name string) string {
	b, err := os.ReadFile(filepath.Join(r.dir, name))
	if err != nil && r.err == nil {
		r.err = fmt.Errorf("queue limits: %w", err)
	}
	return strings.TrimSpace(string(b))
}

func (r *attrReader) number(name string) uint64 {
	s := r.text(name)
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil && r.err == nil {
		r.err = fmt.Errorf("queue limits: %s: %w", filepath.Join(r.dir, name), err)
	}
	return n
}

// Stack returns the limits of a disk over both l and under: what both can do.
// Discard, write-zeroes, cache and medium stay l's, since a peer without TRIM
// is sent zeroes, and each node flushes its own cache.
func (l Limits) Stack(under Limits) Limits {
	l.LogicalBlock = max(l.LogicalBlock, under.LogicalBlock)
	l.PhysicalBlock = max(l.PhysicalBlock, under.PhysicalBlock)
	l.IOMin = max(l.IOMin, under.IOMin)
	l.IOOpt = max(l.IOOpt, under.IOOpt)
	l.DiscardGranularity = max(l.DiscardGranularity, under.DiscardGranularity)
	if l.MaxIO == 0 || under.MaxIO != 0 && under.MaxIO < l.MaxIO {
		l.MaxIO = under.MaxIO
	}
	l.ReadOnly = l.ReadOnly || under.ReadOnly
	return l
}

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

// attrs: FUA comes with the cache, since a FUA write alone is ignored, and we
// make one block durable cheaper than a flush would.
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
