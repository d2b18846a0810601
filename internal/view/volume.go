package view

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication/engine/grains"
)

// This file reads one volume of a view, a copy-on-write snapshot. A read has three steps: read the live disk, wait
// until the daemon has sent the old content of all blocks that were overwritten meanwhile, and lay those old blocks
// from the scratch file over the result. The "instant" is the moment of the snapshot.

// volume is a Volume of a frozen view.
type volume struct {
	view         *frozen
	index        uint16
	number       int
	size         int64
	generations  Generations
	disk         *os.File
	scratch      *scratch
	changes      *grains.Set // It is nil if the changes are not known.
	released     atomic.Int64
	hasChecksums bool
	corrupt      corruptBlocks
}

func (v *volume) Number() int              { return v.number }
func (v *volume) Size() int64              { return v.size }
func (v *volume) Generations() Generations { return v.generations }

func (v *volume) ReadAt(p []byte, offset int64) (int, error) {
	if offset < 0 || offset >= v.size {
		return 0, io.EOF
	}
	wanted := len(p)
	if p = p[:min(int64(wanted), v.size-offset)]; len(p) == 0 {
		return 0, nil
	}
	if err := v.readBlocks(p, offset); err != nil {
		return 0, err
	}
	if len(p) < wanted {
		return len(p), io.EOF
	}
	return len(p), nil
}

// readBlocks reads the whole blocks that a range touches, because only those can be verified against their checksums.
func (v *volume) readBlocks(p []byte, offset int64) error {
	wanted := Range{offset, int64(len(p))}
	first, end := offset-offset%blockSize, min(blockEnd(wanted.End()), v.size)
	switch {
	case v.hasChecksums && wanted.Length > protocol.MaxChecked/2:
		half := len(p) / 2 &^ (blockSize - 1)
		if err := v.readBlocks(p[:half], offset); err != nil {
			return err
		}
		return v.readBlocks(p[half:], offset+int64(half))
	case !v.hasChecksums || first == offset && end == wanted.End():
		return v.read(p, offset, []Range{wanted})
	}
	whole := Buffer(int(end - first))
	err := v.read(whole, first, []Range{wanted})
	if err == nil {
		copy(p, whole[offset-first:])
	}
	return err
}

// read fills p from offset on. Afterwards it has the data of the instant in the ranges that are wanted.
func (v *volume) read(p []byte, offset int64, wanted []Range) error {
	checksums, err := v.readUnchecked(p, offset)
	for _, r := range wanted {
		if err == nil {
			err = v.check(p, offset, checksums, r)
		}
	}
	return err
}

// check sees to it that a range which has been read has the data of the instant. p and sums begin at offset.
func (v *volume) check(p []byte, offset int64, checksums protocol.Checksums, r Range) error {
	if v.hasChecksums {
		if err := v.replaceCorrupt(p, offset, checksums, r); err != nil {
			return err
		}
	}
	return v.checkKept(r.Offset, r.End())
}

// throttled calls read under the throttle, if the view has one.
func (v *volume) throttled(offset int64, read func() (requests int, _ error)) error {
	if v.view.givesWay {
		return v.view.throttle.read(offset, v.view.broken, read)
	}
	_, err := read()
	return err
}

// readUnchecked makes the three steps of a read, and returns the checksums that the second has brought.
func (v *volume) readUnchecked(p []byte, offset int64) (checksums protocol.Checksums, err error) {
	err = v.throttled(offset, func() (int, error) { return 1, v.readDisk(p, offset) })
	if err == nil {
		checksums, err = v.sync(offset, int64(len(p)))
	}
	if err != nil {
		return nil, err
	}
	if err := v.scratch.overlay(p, offset); err != nil {
		return nil, v.view.fail(err)
	}
	return checksums, nil
}

// checkKept returns an error for a range whose old blocks the caller has declared unneeded. It runs after the read,
// because another goroutine may release the range meanwhile.
func (v *volume) checkKept(offset, end int64) error {
	isKept := offset >= v.released.Load()
	if v.view.readsOnce && v.changes != nil {
		isChanged, until := v.changes.Run(offset, end)
		isKept = isKept && isChanged && until == end
	}
	if !isKept {
		return fmt.Errorf("the view has not kept the %d bytes at offset %d of volume %d", end-offset, offset, v.number)
	}
	return nil
}

// Extent asks the disk first and the scratch file afterwards, as a read does.
func (v *volume) Extent(offset, limit int64) (length int64, isHole bool, err error) {
	end := offset + min(limit, v.size-offset)
	if offset < 0 || end <= offset {
		return 0, false, io.EOF
	}
	data, err := v.seek(offset, unix.SEEK_DATA)
	if errors.Is(err, io.EOF) {
		data = end
	} else if err != nil { // The disk cannot tell.
		return end - offset, false, v.view.Err()
	}
	if data == offset {
		if hole, err := v.seek(offset, unix.SEEK_HOLE); err == nil && hole > offset {
			end = min(end, hole)
		}
		return end - offset, false, v.view.Err()
	}
	first := offset - offset%blockSize
	end = min(end, data)
	if v.hasChecksums {
		end = min(end, first+protocol.MaxChecked)
	}
	checksums, err := v.sync(first, min(blockEnd(end), v.size)-first)
	if err != nil {
		return 0, false, err
	}
	hasData, count := runOfData(checksums)
	if count > 0 {
		end = min(end, first+count*blockSize)
	}
	isKept, until := v.scratch.run(offset, end)
	return until - offset, !hasData && !isKept && v.checkKept(offset, until) == nil, nil
}

func (v *volume) Changes() (ranges iter.Seq[Range], isKnown bool) {
	return func(yield func(Range) bool) {
		if v.changes == nil {
			yield(Range{0, v.size})
			return
		}
		for from, end := range v.changes.Within(0, v.size) {
			if !yield(Range{from, end - from}) {
				return
			}
		}
	}, v.changes != nil
}

// releaseEvery is the step in which the daemon and the scratch file hear of releases.
const releaseEvery = 4 << 20

func (v *volume) Release(offset int64) {
	v.view.sendMu.Lock()
	defer v.view.sendMu.Unlock()
	before := v.released.Load()
	if offset = min(offset, v.size); offset <= before || v.view.isThawed {
		return
	}
	v.released.Store(offset)
	if offset/releaseEvery > before/releaseEvery || offset == v.size {
		_ = protocol.Frame{Kind: protocol.Release, Volume: v.index, Offset: offset}.Write(v.view.conn) // receive notices a failure.
		v.scratch.release(offset &^ (releaseEvery - 1))
	}
}
