package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// This file zeroes a whole device before it gets meta data, or the new space of a device that has grown. All functions
// here block. Like Clear, they keep a thin device thin and a fully allocated device allocated.

// A Blanker makes a range of a device read as zeroes, one piece after the other.
type Blanker struct {
	f              blanked
	fd             int
	name           string
	at, end        uint64
	piece          uint64
	known          provisioning
	keepsAllocated bool // Only writes may zero the file; see File.keepAllocated.
	isFast         bool
}

type blanked interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

const (
	// The first piece is small. Pieces grow while the device is quick, so that a device which unmaps needs few
	// requests. Each piece stays short in time, because a detach waits for the current piece.
	minPiece      = 16 << 20
	quickPiece    = 100 * time.Millisecond
	slowPiece     = 500 * time.Millisecond
	blankingChunk = 1 << 20
)

// NewBlanker prepares to zero the bytes [from, end) of a device or a file. It only examines the device, and changes
// nothing.
func NewBlanker(f *os.File, from, end uint64) *Blanker {
	return newBlanker(f, int(f.Fd()), f.Name(), from, end)
}

// Blanker is NewBlanker for a device that is in use. from is a multiple of its logical block. f has to stay open meanwhile.
func (f *File) Blanker(from, end uint64) *Blanker {
	b := newBlanker(f, f.fd, f.path, from, end)
	b.keepsAllocated = f.noPunch.Load() && f.noZeroRange.Load()
	return b
}

func newBlanker(f blanked, fd int, name string, from, end uint64) *Blanker {
	b := &Blanker{f: f, fd: fd, name: name, at: from, end: end, piece: minPiece, known: provisioningOf(fd)}
	b.known.isThin = b.known.isThin && from == 0 // The kernel reports that nothing is mapped only for a whole volume.
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return b
	}
	b.isFast = st.Mode&unix.S_IFMT == unix.S_IFREG
	if dir, err := sysfsDir(st.Rdev); err == nil && !b.isFast {
		b.isFast = b.known.isEmpty || canDiscard(dir) && (b.known.isThin || unmapsZeroes(dir))
	}
	return b
}

// IsFast reports whether the device is known to zero without writing each block.
func (b *Blanker) IsFast() bool { return b.isFast }

// Step zeroes the next piece, and returns how many bytes are left. The zeroes are durable when that is 0.
func (b *Blanker) Step() (left uint64, err error) {
	if b.at == 0 && b.emptyThinVolume() {
		b.at = b.end
	}
	if n, began := min(b.piece, b.end-b.at), time.Now(); n > 0 {
		if err := b.zero(b.at, n); err != nil {
			return b.end - b.at, fmt.Errorf("writing zeroes to %s from byte %d on: %w", b.name, b.at, err)
		}
		b.at += n
		if took := time.Since(began); took < quickPiece {
			b.piece *= 2
		} else if took > slowPiece {
			b.piece = max(b.piece/2, minPiece)
		}
	}
	if b.at == b.end {
		err = b.f.Sync()
	}
	return b.end - b.at, err
}

// emptyThinVolume discards all of a thin volume, and reports whether the kernel then says that nothing of it is mapped.
func (b *Blanker) emptyThinVolume() bool {
	if !b.known.isThin || b.known.isEmpty {
		return b.known.isEmpty
	}
	return trimByIoctl(0, b.end)(b.fd) == 0 && provisioningOf(b.fd).isEmpty
}

func (b *Blanker) zero(off, n uint64) error {
	if !b.keepsAllocated && !b.known.full && !b.known.showsOldData {
		err := unix.Fallocate(b.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(n))
		if !errors.Is(err, unix.EOPNOTSUPP) {
			return err
		}
	}
	if !b.keepsAllocated && (!b.known.zeroesStay || b.known.full) {
		err := unix.Fallocate(b.fd, unix.FALLOC_FL_ZERO_RANGE, int64(off), int64(n))
		if !errors.Is(err, unix.EOPNOTSUPP) { // tmpfs and NFS cannot do that.
			return err
		}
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
	return unix.Fadvise(b.fd, int64(from), int64(end-from), unix.FADV_DONTNEED)
}
