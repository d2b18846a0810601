package disk

import (
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Limits are what a backing device can do: struct queue_limits as sysfs shows
// it. Sizes are in bytes.
type Limits struct {
	LogicalBlock       uint32 // The smallest unit of I/O.
	PhysicalBlock      uint32
	IOMin              uint32
	IOOpt              uint32 // 0 means that there is none.
	MaxIO              uint32 // The largest part that is submitted. Device splits larger operations.
	MaxHW              uint32 // The largest request that the hardware takes.
	MemAlign           uint32 // The alignment of memory that O_DIRECT needs.
	Requests           uint32 // The queue depth, nr_requests.
	DiscardGranularity uint32
	DiscardAlignment   uint32 // The offset at which discard granules begin.
	Discard            bool
	MaxDiscard         uint64
	MaxWriteZeroes     uint64 // 0 means no support, so the kernel writes pages of zeroes.
	VolatileCache      bool   // The device has a write-back cache, so flushes matter.
	DAX                bool   // It is persistent memory, which the kernel can map directly.

	// mayGainCache is true for a block device that had no volatile cache when it was opened. It can get
	// one at any time, as by pvmove or hdparm, and our callers will not flush it. So every change to it is made
	// durable. While there is no cache, the block layer drops the FUA flag of a write.
	mayGainCache bool

	unmapsZeroes bool // The block device zeroes a range by giving its space back.
}

const (
	sectorSize = 512
	pageSize   = 4096
	maxPart    = 1 << 20 // io_uring maps this much inline, in pages of 4 KiB.
)

// fileLimits returns the limits of a regular file.
func fileLimits(offAlign, memAlign uint32) Limits {
	return Limits{
		LogicalBlock: max(offAlign, sectorSize), PhysicalBlock: pageSize, IOMin: pageSize,
		MaxIO: maxPart, MaxHW: maxPart, MemAlign: memAlign, Requests: 128,
		DiscardGranularity: pageSize, Discard: true, MaxDiscard: math.MaxUint32, MaxWriteZeroes: math.MaxUint32, VolatileCache: true,
	}
}

// blockLimits reads the queue directory of a block device.
func blockLimits(rdev uint64) (Limits, error) {
	dir, err := queueDir(rdev)
	if err != nil {
		return Limits{}, err
	}
	return queueLimits(dir, rdev)
}

// queueLimits reads dir, which is the queue directory of the device rdev.
func queueLimits(dir string, rdev uint64) (Limits, error) {
	q := sysfs{dir: dir}
	l := Limits{
		LogicalBlock:       uint32(q.number("logical_block_size")),
		PhysicalBlock:      uint32(q.number("physical_block_size")),
		IOMin:              uint32(q.number("minimum_io_size")),
		IOOpt:              uint32(q.number("optimal_io_size")),
		MaxHW:              kib(q.number("max_hw_sectors_kb")),
		MaxIO:              kib(q.number("max_sectors_kb")),
		Requests:           uint32(q.number("nr_requests")),
		DiscardGranularity: uint32(q.number("discard_granularity")),
		DiscardAlignment:   discardAlignment(rdev),
		Discard:            q.number("discard_max_bytes") > 0,
		MaxDiscard:         q.number("discard_max_bytes"),
		MaxWriteZeroes:     q.number("write_zeroes_max_bytes"),
		VolatileCache:      q.text("write_cache") == "write back",
		DAX:                q.number("dax") != 0,
	}
	segments := q.number("max_segments")
	if q.err != nil {
		return Limits{}, q.err
	}
	l.MaxIO = onePiece(l.MaxIO, uint32(segments), l.LogicalBlock)
	l.mayGainCache = !l.VolatileCache
	return l, nil
}

// discardAlignment returns the offset at which the granules of a device or a partition begin. It returns 0 for a device
// that reports -1, which means unknown.
func discardAlignment(rdev uint64) uint32 {
	s := sysfs{dir: fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(rdev), unix.Minor(rdev))}
	n, err := strconv.ParseUint(s.text("discard_alignment"), 10, 32)
	if err != nil {
		return 0
	}
	return uint32(n)
}

// onePiece returns the largest I/O that the kernel submits without splitting it, which it would do on a worker thread.
// Pages need not be contiguous, so each page may be a segment.
func onePiece(maxIO, segments, block uint32) uint32 {
	n := min(maxIO, maxPart)
	if segments > 1 { // Unaligned memory needs one more segment.
		n = min(n, (segments-1)*pageSize)
	}
	return max(n&^(max(block, pageSize)-1), block, pageSize)
}

func kib(n uint64) uint32 { return uint32(min(n, 1<<21)) << 10 }

// queueDir finds the queue directory, which a partition shares with its disk.
func queueDir(rdev uint64) (string, error) {
	dir := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(rdev), unix.Minor(rdev))
	for _, d := range []string{dir + "/queue", dir + "/../queue"} {
		if _, err := os.Stat(d); err == nil {
			return d, nil
		}
	}
	return "", fmt.Errorf("no %s/queue: is /sys mounted?", dir)
}

// sysfs reads the attributes of a directory, and keeps the first error. A missing attribute reads as zero, because
// older kernels have fewer.
type sysfs struct {
	dir string
	err error
}

func (s *sysfs) text(name string) string {
	b, err := os.ReadFile(s.dir + "/" + name)
	if err != nil && !os.IsNotExist(err) && s.err == nil {
		s.err = err
	}
	return strings.TrimSpace(string(b))
}

func (s *sysfs) number(name string) uint64 {
	t := s.text(name)
	if t == "" {
		return 0
	}
	n, err := strconv.ParseUint(t, 10, 64)
	if err != nil && s.err == nil {
		s.err = fmt.Errorf("%s/%s: %q is no number", s.dir, name, t)
	}
	return n
}
