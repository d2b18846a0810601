package view

import (
	"errors"
	"fmt"
	"sync"

	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/unit"
)

// This file verifies what a view has read against the checksums that the blocks had at the view's instant, the moment
// of the snapshot. A block that fails is fetched through the daemon, whose own read decides whether the disk has a bad
// sector. The view stays usable.

// These errors say that a block has failed its checksum, and that the view could not get the right content.
var (
	// ErrCorrupt says that no disk in reach has the content.
	ErrCorrupt = errors.New("does not match its checksum")
	// ErrOverwritten says that the block has been written since the instant. A new view can read it.
	ErrOverwritten = errors.New("did not match its checksum, and has been overwritten since. Repeat the command")
)

const blockSize = unit.BlockSize

// blockEnd rounds an offset up to a whole block.
func blockEnd(offset int64) int64 { return (offset + blockSize - 1) &^ (blockSize - 1) }

// maxCorruptBlocks bounds the memory of a corruptBlocks.
const maxCorruptBlocks = 1 << 16

// corruptBlocks has, by offset, the correct checksums of the old blocks that were corrupt when the daemon sent them.
// That happens with each repair, which is a write over a corrupt block.
type corruptBlocks struct {
	mu        sync.RWMutex
	checksums map[int64]checksum.Sum
}

// note takes an OldChecksums.
func (k *corruptBlocks) note(offset int64, checksums protocol.Checksums) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.checksums == nil {
		k.checksums = map[int64]checksum.Sum{}
	}
	for i := range checksums.Len() {
		if sum := checksums.Of(i); sum != checksum.Unknown {
			k.checksums[offset+i*blockSize] = sum
		}
	}
	if len(k.checksums) > maxCorruptBlocks {
		return errors.New("very many blocks of the disk do not match their checksums. Use another node")
	}
	return nil
}

func (k *corruptBlocks) checksumAt(offset int64) checksum.Sum {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.checksums[offset]
}

// replaceCorrupt replaces those blocks of a range that do not match their checksums. p and sums begin at offset.
func (v *volume) replaceCorrupt(p []byte, offset int64, checksums protocol.Checksums, r Range) error {
	for at := r.Offset - r.Offset%blockSize; at < r.End() && at+blockSize <= v.size; at += blockSize {
		if err := v.replaceIfCorrupt(p[at-offset:][:blockSize], at, checksums.Of((at-offset)/blockSize)); err != nil {
			return fmt.Errorf("the block at offset %d of volume %d %w", at, v.number, err)
		}
	}
	return nil
}

func (v *volume) replaceIfCorrupt(block []byte, at int64, sum checksum.Sum) error {
	if sum = v.checksumAtInstant(at, sum); fits(block, sum) {
		return nil
	}
	answer, err := ask(protocol.Request{Resource: v.view.resource, Wanted: &protocol.Block{Volume: v.number, Offset: at, Checksum: uint32(sum)}},
		protocol.RepairTimeout+answerTimeout)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrCorrupt, errors.Join(err, v.view.Err()))
	case len(answer.Data) == blockSize && fits(answer.Data, sum):
		copy(block, answer.Data)
		return nil
	}
	// No disk has that content now, so the block has probably been written since it was read.
	checksums, err := v.readUnchecked(block, at)
	sum = v.checksumAtInstant(at, checksums.Of(0))
	switch {
	case err != nil:
		return fmt.Errorf("could not be read again: %w", err)
	case fits(block, sum):
		return nil
	case v.corrupt.checksumAt(at) != checksum.Unknown:
		return ErrOverwritten
	}
	return fmt.Errorf("%w, and no other copy does. Run 'urbdadm scrub %s'", ErrCorrupt, v.view.resource)
}

// checksumAtInstant returns the checksum that a block had at the instant, given the one that the daemon has named for it.
func (v *volume) checksumAtInstant(at int64, named checksum.Sum) checksum.Sum {
	if named != checksum.Unknown {
		return named
	}
	return v.corrupt.checksumAt(at)
}

func fits(block []byte, sum checksum.Sum) bool {
	return sum == checksum.Unknown || checksum.Of(block) == sum
}

var checksumOfZeroes = sync.OnceValue(func() checksum.Sum { return checksum.Of(make([]byte, blockSize)) })

// runOfData reports whether the first checksum says that its block has data, and for how many blocks that holds. The count
// is 0 if no block has any.
func runOfData(checksums protocol.Checksums) (hasData bool, count int64) {
	saysData := func(i int64) bool {
		return checksums.Of(i) != checksum.Unknown && checksums.Of(i) != checksumOfZeroes()
	}
	hasData = saysData(0)
	for i := range checksums.Len() + 1 {
		if saysData(i) != hasData {
			return hasData, i
		}
	}
	return false, 0
}
