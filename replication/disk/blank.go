package disk

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// This file zeroes a whole device before it gets meta data. Everything here blocks. Like Clear, it leaves a thin device thin
// and a full device full.

// A Blanker makes a device read as zeroes, one piece after the other.
type Blanker struct {
	f        *os.File
	size, at uint64
	piece    uint64
	known    provisioning
	isPrompt bool
}

const (
	// The first piece is small. Pieces grow while the device is quick, so that one which unmaps needs few requests.
	leastPiece    = 64 << 20
	quickPiece    = 200 * time.Millisecond
	slowPiece     = 2 * time.Second
	blankingChunk = 1 << 20
)

// NewBlanker examines a device or a file of the given size, and changes nothing.
func NewBlanker(f *os.File, size uint64) *Blanker {
	b := &Blanker{f: f, size: size, piece: leastPiece, known: provisioningOf(int(f.Fd()))}
	var st unix.Stat_t
	if unix.Fstat(int(f.Fd()), &st) != nil {
		return b
	}
	b.isPrompt = st.Mode&unix.S_IFMT == unix.S_IFREG
	if dir, err := sysfsDir(st.Rdev); err == nil && !b.isPrompt {
		b.isPrompt = b.known.isEmpty || canDiscard(dir) && (b.known.isThin || unmapsZeroes(dir))
	}
	return b
}

// IsPrompt reports whether the device is known to zero without writing each block.
func (b *Blanker) IsPrompt() bool { return b.isPrompt }

// Step zeroes the next piece, and returns how many bytes are left. The zeroes are durable when that is 0.
func (b *Blanker) Step() (left uint64, err error) {
	if b.at == 0 && b.emptyThinVolume() {
		b.at = b.size
	}
	if n, began := min(b.piece, b.size-b.at), time.Now(); n > 0 {
		if err := b.zero(b.at, n); err != nil {
			return b.size - b.at, fmt.Errorf("writing zeroes to %s from byte %d on: %w", b.f.Name(), b.at, err)
		}
		b.at += n
		if took := time.Since(began); took < quickPiece {
			b.piece *= 2
		} else if took > slowPiece {
			b.piece = max(b.piece/2, leastPiece)
		}
	}
	if b.at == b.size {
		err = b.f.Sync()
	}
	return b.size - b.at, err
}

// emptyThinVolume discards all of a thin volume, and reports whether the kernel then says that nothing of it is mapped.
func (b *Blanker) emptyThinVolume() bool {
	if !b.known.isThin || b.known.isEmpty {
		return b.known.isEmpty
	}
	fd := int(b.f.Fd())
	return trimByIoctl(0, b.size)(fd) == 0 && provisioningOf(fd).isEmpty
}

func (b *Blanker) zero(off, n uint64) error {
	fd := int(b.f.Fd())
	if !b.known.full && !b.known.showsOldData {
		err := unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(n))
		if !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
	}
	if !b.known.zeroesStay || b.known.full {
		return unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE, int64(off), int64(n))
	}
	return b.zeroOverData(off, off+n)
}

// zeroOverData writes zeroes only over other data, because the device may be thin.
func (b *Blanker) zeroOverData(from, end uint64) error {
	chunk, zeroes := make([]byte, blankingChunk), make([]byte, blankingChunk)
	for at := from; at < end; at += blankingChunk {
		n := min(blankingChunk, end-at)
		if _, err := b.f.ReadAt(chunk[:n], int64(at)); err == nil && bytes.Equal(chunk[:n], zeroes[:n]) {
			continue
		}
		if _, err := b.f.WriteAt(zeroes[:n], int64(at)); err != nil {
			return err
		}
	}
	return unix.Fadvise(int(b.f.Fd()), int64(from), int64(end-from), unix.FADV_DONTNEED)
}
