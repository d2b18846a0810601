package sumcrash

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// This file writes to a region as release 0.5 does.

// These are the places in an index that 0.5 knows.
const (
	offHash, offEpoch, offFlags = 8, 16, 32
	offCounts, indexBytes05     = 576, 704
)

// writeAs05 leaves a void index as after a crash, or an index without the later fields. To 0.5 a label with an open region
// is none, so it would draw a new epoch.
func (l *life) writeAs05() {
	l.disk.read(l.plan.LabelAt(), l.buffer[:], false)
	if l.mayLoseEpoch || l.buffer[offFlags] > 1 {
		return
	}
	l.readPlan()
	l.Cover["release 0.5 writes"]++
	at := l.plan.Start + l.used[l.dice.IntN(len(l.used))]/regionBlocks*indexSpacing*blockBytes
	blocks, _ := l.blocksOf(at)
	l.regionsOf05 = append(l.regionsOf05, blocks[0]/regionBlocks*regionBlocks)
	index, le := make([]byte, blockBytes), binary.LittleEndian
	l.disk.read(at, index, false)
	isVoid := le.Uint64(index[offEpoch:]) != l.plan.Epoch || le.Uint64(index[offHash:]) != xxh3.Hash(index[offEpoch:]) ||
		le.Uint64(index[offEpoch+8:]) != at || l.chance(0.5)
	l.tracef("release 0.5 writes to the region of block %d, and leaves its index void: %v", blocks[0], isVoid)
	if isVoid || index[offFlags] != 0 {
		l.doubt(blocks)
	}
	for _, n := range blocks {
		hasNoSums := le.Uint16(index[offCounts+2*(n%regionBlocks/pageBlocks):]) == 0
		if hasNoSums && l.disk.block(n).isZero(false) {
			l.forget(n)
		}
		if (isVoid || hasNoSums) && l.chance(0.5) { // A write of a sector gives no sum.
			l.forget(n)
			l.overwrite(n*blockBytes, l.newValue())
			l.known[n].isUnlisted = l.known[n].isUnlisted || !isVoid
		}
	}
	if isVoid {
		clear(index)
		copy(index, "urbdopen")
		le.PutUint64(index[offEpoch:], l.plan.Epoch)
	} else {
		clear(index[indexBytes05:])
		le.PutUint64(index[offHash:], xxh3.Hash(index[offEpoch:]))
	}
	l.overwrite(at, index)
}
