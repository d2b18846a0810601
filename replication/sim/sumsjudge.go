package sim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/unit"
)

// This file knows which blocks of a disk must have a checksum, without asking the Guard. A life fails if rot in such a block
// gets past the Guard, or if a block without rot fails its checksum.
//
// Rot in any other block may get past. Unless a look reads it, the true value then takes its place. So the other judges can
// go on demanding the true data of every read and every disk.

// ledger is what a disk's checksums have to know. The disks of a life are smaller than a region.
type ledger struct {
	hasSum []bool // By block.
	index  []byte // The index that was last written. If the disk has anything else, the region is open.
}

// judged is what has happened during a request.
type judged struct {
	isOverlaid bool              // Another request has changed one of its blocks.
	isUpset    bool              // An error may have cost the disk its checksums.
	hasBadEdge bool              // The disk has failed to read a block of which it wants a part.
	hadSum     []bool            // For a read: by block, from its first one on.
	trueValues map[uint64]uint64 // By the rotten values that were read.
}

func blocksOf(r *checksum.Request) (first, end unit.Bit) {
	return unit.Outward(unit.SectorsOf(r.Off), unit.SectorsOf(uint64(r.Bytes)))
}

func shareBlock(a, b *checksum.Request) bool {
	firstA, endA := blocksOf(a)
	firstB, endB := blocksOf(b)
	return firstA < endB && firstB < endA
}

func hasWholeBlock(r *checksum.Request, b unit.Bit) bool {
	return r.Off <= b.Sector().Bytes() && (b+1).Sector().Bytes() <= r.Off+uint64(r.Bytes)
}

func (r *guardedIO) changesSums() bool {
	return r.Kind == checksum.Write || r.Kind == checksum.Discard || r.Kind == checksum.WriteZeroes || r.Kind == checksum.Forget
}

// judgeAttach lets a disk have lost its checksums if it has a new seal, or was left with its region open.
func (v *Volume) judgeAttach(hasNewSeal bool) {
	l, w := &v.disk.ledger, v.n.w
	switch {
	case !slices.Contains(l.hasSum, true):
	case !hasNewSeal && bytes.Equal(v.disk.now.sums[:unit.BlockSize], l.index):
		w.Cover["checksums: an attach finds them"]++
		return
	default:
		w.Cover["checksums: an attach finds them lost"]++
	}
	clear(l.hasSum)
}

// noteStored follows a write to the area of the sums.
func (s *storedSums) noteStored(x *checksum.IO) {
	if x.Off != s.area.Start || x.FUA {
		return
	}
	s.v.disk.ledger.index = bytes.Clone(x.Mem)
	if w := s.v.n.w; !s.isLettingGo {
		w.Cover[fmt.Sprintf("checksums: stored within %3d s of the last change", ((w.now-s.changedAt)/(10*Second)+1)*10)]++
	}
}

// excuseAll follows an error after which the Guard may forget its sums.
func (s *storedSums) excuseAll() {
	clear(s.v.disk.ledger.hasSum)
	for _, r := range s.requests {
		r.isUpset = true
	}
}

func (s *storedSums) noteStart(r *guardedIO) {
	for _, other := range s.requests {
		if shareBlock(&r.Request, &other.Request) {
			r.isOverlaid = r.isOverlaid || other.changesSums()
			other.isOverlaid = other.isOverlaid || r.changesSums()
		}
	}
	first, end := blocksOf(&r.Request)
	if hasSum := s.v.disk.ledger.hasSum[first:end]; r.changesSums() {
		clear(hasSum)
	} else {
		r.hadSum = slices.Clone(hasSum)
	}
}

// noteRead follows a read of data for the Guard, before the rot is added.
func (s *storedSums) noteRead(x *checksum.IO, o outcome) {
	d, from := s.v.disk, unit.SectorsOf(x.Off)
	isInRead := func(at unit.Sector) bool { return at >= from && at < from+unit.Sector(len(o.data)) }
	for _, r := range s.requests {
		r.hasBadEdge = r.hasBadEdge || x.IsOwn && o.errno != 0 && shareBlock(&r.Request, &x.Request)
		if r.Kind == checksum.Learn { // The look before has found the copies equal. Nothing can tell rot that has come since.
			maps.DeleteFunc(d.rotten, func(at unit.Sector, _ uint64) bool {
				return isInRead(at) && hasWholeBlock(&r.Request, unit.BitOf(at)) && (r.isUpset || !d.ledger.hasSum[unit.BitOf(at)])
			})
		}
	}
	isSecond := &x.Mem[0] == &s.scratch[unit.BlockSize]
	if isSecond {
		s.mayFail = s.mayFail[:0]
	}
	for at, value := range d.rotten {
		if !isInRead(at) {
			continue
		}
		if isSecond {
			s.mayFail = append(s.mayFail, unit.BitOf(at))
		}
		for _, r := range s.requests {
			if r.trueValues == nil {
				r.trueValues = map[uint64]uint64{}
			}
			r.trueValues[value] = o.data[at-from]
		}
	}
}

// Mismatch implements checksum.Host.
func (s *storedSums) Mismatch(off uint64) {
	v, block := s.v, unit.BitOf(unit.SectorsOf(off))
	v.n.tracef("block %d of volume %d fails its checksum", block, v.num)
	switch {
	case slices.Contains(s.mayFail, block):
		v.n.w.Cover["checksums: a rotten block is refused"]++
		v.disk.healLater(block)
	case v.n.w.now > v.disk.reportsLossAt:
		v.n.w.failf("node %d: block %d of volume %d fails its checksum, and has not rotted", v.n.ID, block, v.num)
	}
}

// judge judges the end of a request. data are those of a read.
func (s *storedSums) judge(r *guardedIO, result checksum.Result, data []uint64) {
	if r.changesSums() || r.Kind == checksum.Learn {
		s.changedAt = s.v.n.w.now
	}
	if result.Errno != 0 {
		return
	}
	isUndisturbed := !r.isOverlaid && !r.isUpset
	first, end := blocksOf(&r.Request)
	hasSum := s.v.disk.ledger.hasSum
	for b := first; b < end && isUndisturbed; b++ {
		switch {
		case r.Kind == checksum.FindHole && r.hadSum[b-first]:
			s.v.n.w.failf("node %d: block %d of volume %d has a checksum, and is taken for a hole", s.v.n.ID, b, s.v.num)
		case !hasWholeBlock(&r.Request, b):
		case r.Kind == checksum.Write:
			hasSum[b] = true
		case (r.Kind == checksum.Learn || r.Kind == checksum.Examine) && !result.Lacks:
			hasSum[b] = hasSum[b] || !areZero(data[b.Sector()-unit.SectorsOf(r.Off):][:unit.SectorsPerBit])
		}
	}
	for i, value := range data {
		if isRotten(value) {
			data[i] = s.judgeRot(r, unit.BitOf(unit.SectorsOf(r.Off)+unit.Sector(i)), value)
		}
	}
}

func areZero(values []uint64) bool {
	return !slices.ContainsFunc(values, func(value uint64) bool { return value != 0 })
}

// judgeRot judges a rotten value that a read has brought, and returns the value that the core gets.
func (s *storedSums) judgeRot(r *guardedIO, block unit.Bit, value uint64) uint64 {
	v := s.v
	first, _ := blocksOf(&r.Request)
	if r.hadSum[block-first] && !r.isOverlaid && !r.isUpset && (!r.hasBadEdge || hasWholeBlock(&r.Request, block)) {
		v.n.w.failf("node %d: block %d of volume %d has a checksum, and its rot leaves the disk", v.n.ID, block, v.num)
	}
	v.n.w.Cover["checksums: rot without one gets past"]++
	if v.n.Core.ReadsForLook(r.io.ID) {
		return value
	}
	return r.trueValues[value]
}
