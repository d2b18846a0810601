package engine

import (
	"fmt"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/ublk/uring"
)

// This file shares the memory for stored checksums among the disks of all engines. Each disk with checksums caches
// blocks of its checksum area in a checksumMemory, and all of those count against the daemon's one ChecksumCache. A
// disk may exceed its equal share until another disk cannot get its own.

const (
	scratchBlocks = 1 + 2*compare.QuestionBlocks

	// roomToGrow is the factor by which a disk's address space exceeds its checksum area, because the area may move and
	// grow.
	roomToGrow = 16

	// contentionPeriod is how long all disks keep to their shares after one disk could not get its share. Each disk
	// checks its surplus twice in that time.
	contentionPeriod = int64(70 * time.Second)
)

// ChecksumCache limits the memory in which a daemon keeps sums. A disk takes what it needs while there is room. When one cannot
// get an equal share, those that have more give it back. Each disk has checksum.LeastBlocks outside the limit.
type ChecksumCache struct {
	limit       int64 // All sizes are in blocks.
	used, disks atomic.Int64
	contendedAt atomic.Int64
}

// NewChecksumCache returns a cache of the given size in bytes. Its checksums cover a thousand times as much data.
func NewChecksumCache(bytes int64) *ChecksumCache {
	return &ChecksumCache{limit: bytes / checksum.BlockBytes}
}

// checksumMemory is one disk's part of a ChecksumCache. Like the payload buffers, it gets physical memory when it is
// first used.
type checksumMemory struct {
	cache *ChecksumCache
	now   *int64
	arena *uring.Mem
	ahead []byte // The end of the arena, which is the buffer of a ReadAhead. It is nil while it is in use.
	given [][]byte
	fresh []byte // The part of the arena that has never been taken.
	held  int64
}

func (c *ChecksumCache) open(a checksum.Area, now *int64, lock bool) (*checksumMemory, error) {
	blocks := scratchBlocks + checksum.LeastBlocks + min(c.limit, roomToGrow*int64(a.End-a.Start)/checksum.BlockBytes+2*blockPages)
	cacheEnd := int(blocks) * checksum.BlockBytes
	arena, err := uring.NewMem(cacheEnd+int(min(checksum.AheadBytes, a.End-a.Start)), uring.MemOptions{LockOnFault: lock, DontFork: true, SmallPages: true})
	if err != nil {
		return nil, fmt.Errorf("memory for checksums: %w", err)
	}
	c.disks.Add(1)
	all := arena.Bytes()
	return &checksumMemory{cache: c, now: now, arena: arena, fresh: all[scratchBlocks*checksum.BlockBytes : cacheEnd], ahead: all[cacheEnd:]}, nil
}

// counted returns how many of the disk's blocks count against the limit.
func (m *checksumMemory) counted() int64 { return max(m.held-checksum.LeastBlocks, 0) }

func (m *checksumMemory) share() int64 { return m.cache.limit / max(m.cache.disks.Load(), 1) }

func (m *checksumMemory) isContended() bool {
	at := m.cache.contendedAt.Load()
	return at != 0 && *m.now-at < contentionPeriod
}

// Take implements checksum.Memory.
func (m *checksumMemory) Take() (block []byte) {
	if len(m.given) == 0 && len(m.fresh) == 0 || m.held >= checksum.LeastBlocks && !m.countOneMore() {
		return nil
	}
	m.held++
	if last := len(m.given) - 1; last >= 0 {
		block, m.given = m.given[last], m.given[:last]
	} else {
		block, m.fresh = m.fresh[:checksum.BlockBytes], m.fresh[checksum.BlockBytes:]
	}
	return block
}

func (m *checksumMemory) countOneMore() bool {
	c, hasShare := m.cache, m.counted() >= m.share()
	if hasShare && m.isContended() {
		return false
	}
	if c.used.Add(1) <= c.limit {
		return true
	}
	c.used.Add(-1)
	if !hasShare {
		c.contendedAt.Store(*m.now)
	}
	return false
}

// Give implements checksum.Memory.
func (m *checksumMemory) Give(block []byte) {
	if m.counted() > 0 {
		m.cache.used.Add(-1)
	}
	m.held--
	m.given = append(m.given, block)
	m.giveBack(block)
}

// giveBack returns the whole pages in a part of the arena to the system. A page may be larger than a block.
func (m *checksumMemory) giveBack(part []byte) {
	page, from := os.Getpagesize(), int(uintptr(unsafe.Pointer(&part[0]))-uintptr(m.arena.Addr()))
	if first, end := (from+page-1)/page*page, (from+len(part))/page*page; first < end {
		_ = m.arena.GiveBack(first, end-first) // It stays usable if this fails.
	}
}

// Surplus implements checksum.Memory.
func (m *checksumMemory) Surplus() int {
	if !m.isContended() {
		return 0
	}
	return int(m.counted() - m.share())
}

// Scratch implements checksum.Memory.
func (m *checksumMemory) Scratch() []byte { return m.arena.Bytes()[:scratchBlocks*checksum.BlockBytes] }

// leave gives up the disk's share, while the kernel may still use its memory.
func (m *checksumMemory) leave() {
	m.cache.used.Add(-m.counted())
	m.cache.disks.Add(-1)
}
