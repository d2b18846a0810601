package sim

import (
	"maps"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file knows which blocks of a disk must have a checksum, without asking the Guard. A run fails if a block without
// corruption fails its checksum. It also fails if corruption gets past the Guard although the block has a checksum, or
// although a disk in sync and in reach has a copy that fits a checksum which one of the two disks has.
//
// Other corruption may get past. Unless a comparison reads it, the true value then takes its place. So the other checks
// can go on demanding the true data of every read and every disk.
//
// Any block may be corrupted at any time. In some runs only a part of the disks keep checksums, and now and then a disk
// is attached without them, as by kernel DRBD. In full, the checks demand this:
//
//   - No corruption in a block that must have a checksum leaves its disk, and no block without corruption fails its checksum.
//   - No corruption leaves its disk while a disk in sync has a copy that fits its own checksum or hint, if all has been quiet
//     there for five seconds.
//   - After a repair and a scrub, every block that is not zero has a checksum on every disk that keeps them.
//   - A block is then corrupted on all disks but one. An application's read succeeds, the block is repaired, and no
//     disk is given up.
//
// They accept these cases:
//
//   - Other corruption leaves a disk. That includes corruption on the source of a resync, for which unverified_test.go
//     has scenarios instead. Unless a comparison has read it, the true value takes its place. So these runs do not show
//     how such corruption spreads.
//   - Corruption in an unverified block leaves a disk while there are two Primaries. The true value takes its place.
//   - A block stays corrupt after a write of a part of it, and no repair can help. It is accepted after 15 seconds, as by an
//     operator.
//   - A disk would backfill a corrupt block without asking a peer. It is not told that it may.
//   - A block that has failed its checksum is not repaired, mostly because a resync source has the only good copy. The
//     corruption ends after 15 seconds.
//   - The source of a resync accepts the target's copy of a block that it cannot read. Its own may differ by a write that
//     was never answered, until it is repaired. The source gets the accepted data at once.
//   - A block is corrupted between a comparison and the one that backfills its checksum. The corruption ends at the
//     second comparison.
//
// These disks are smaller than a region, and their Guards never lack memory. The area takes no room from the data, and the
// epoch is not in the superblock. Package sumcrash covers several regions, memory and epochs.

// expectedChecksums is what a disk's checksums have to know. The disks of a run are smaller than a region.
type expectedChecksums struct {
	hasSum    []bool    // By block.
	writtenAt []int64   // By block: when a change last began or ended.
	refusals  []refusal // By block.
	isStored  bool      // The disk was let go with sure sums, and its region was closed.
}

// refusal says whether a second read has found corruption in a block since it was last written whole.
type refusal uint8

const (
	neverRefused refusal = iota
	wasRefused
	mayBeTainted // A part of it was written afterwards, so it may fail its checksum whatever it has.
)

// observed is what has happened during a request.
type observed struct {
	isOverlaid bool // Another request has changed one of its blocks.
	isUpset    bool // An error may have cost the disk its checksums.
	hasBadEdge bool // The disk has failed to read a block of which it wants a part.
	begunAt    int64
	changes    uint64            // World.changes at its start.
	hadSum     []bool            // For a read: by block, from its first one on.
	trueValues map[uint64]uint64 // By the corrupt values that were read.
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

// checkAttach lets a disk have only hints if it has a new epoch, or was left with its region open.
func (v *Volume) checkAttach(hasNewEpoch bool) {
	l, w := &v.disk.expectedChecksums, v.n.w
	wasStored := l.isStored
	l.isStored = false
	switch {
	case !slices.Contains(l.hasSum, true):
	case !hasNewEpoch && wasStored:
		w.Cover["checksums: an attach finds them"]++
		return
	default:
		w.Cover["checksums: an attach finds them lost"]++
	}
	clear(l.hasSum)
}

// tolerateAll follows an error after which the Guard may forget its sums.
func (s *storedSums) tolerateAll() {
	clear(s.v.disk.expectedChecksums.hasSum)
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
	r.begunAt, r.changes = s.v.n.w.now, s.v.n.w.changes
	s.noteChange(r)
	first, end := blocksOf(&r.Request)
	if hasSum := s.v.disk.expectedChecksums.hasSum[first:end]; r.changesSums() {
		clear(hasSum)
	} else {
		r.hadSum = slices.Clone(hasSum)
	}
}

func (s *storedSums) noteChange(r *guardedIO) {
	for b, end := blocksOf(&r.Request); b < end && r.changesSums(); b++ {
		s.v.disk.expectedChecksums.writtenAt[b] = s.v.n.w.now
	}
}

// noteRead follows a read of data for the Guard, before the corruption is added.
func (s *storedSums) noteRead(x *checksum.IO, o outcome) {
	d, from := s.v.disk, unit.SectorsOf(x.Off)
	isInRead := func(at unit.Sector) bool { return at >= from && at < from+unit.Sector(len(o.data)) }
	for _, r := range s.requests {
		r.hasBadEdge = r.hasBadEdge || x.IsOwn && o.errno != 0 && shareBlock(&r.Request, &x.Request)
		if r.Kind == checksum.Backfill { // The comparison before has found the copies equal. Nothing can tell corruption that has come since.
			maps.DeleteFunc(d.corrupt, func(at unit.Sector, _ uint64) bool {
				return isInRead(at) && hasWholeBlock(&r.Request, unit.BitOf(at)) && (r.isUpset || !d.expectedChecksums.hasSum[unit.BitOf(at)])
			})
		}
	}
	isSecond := &x.Mem[0] == &s.scratch[unit.BlockSize]
	if isSecond {
		s.mayFail = s.mayFail[:0]
	}
	for at, value := range d.corrupt {
		if !isInRead(at) {
			continue
		}
		if s.wasCorrupt == nil {
			s.wasCorrupt = map[unit.Bit]bool{}
		}
		s.wasCorrupt[unit.BitOf(at)] = true
		if isSecond {
			b := unit.BitOf(at)
			s.mayFail, d.expectedChecksums.refusals[b] = append(s.mayFail, b), max(d.expectedChecksums.refusals[b], wasRefused)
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
	case v.disk.expectedChecksums.refusals[block] == mayBeTainted:
		v.n.w.Cover["checksums: corruption outlasts a write of a part of its block"]++
		s.endCorruptionLater(block)
	case slices.Contains(s.mayFail, block):
		v.n.w.Cover["checksums: a corrupt block is refused"]++
		s.endCorruptionLater(block)
	case v.n.w.now > v.disk.reportsLossAt:
		v.n.w.failf("node %d: block %d of volume %d fails its checksum, and has not been corrupted", v.n.ID, block, v.num)
	}
}

// evaluate checks the end of a request. data are those of a read.
func (s *storedSums) evaluate(r *guardedIO, result checksum.Result, data []uint64) {
	first, end := blocksOf(&r.Request)
	for b := first; b < end && r.changesSums(); b++ {
		if was := &s.v.disk.expectedChecksums.refusals[b]; hasWholeBlock(&r.Request, b) && result.Errno == 0 {
			*was = neverRefused
		} else if *was == wasRefused {
			*was = mayBeTainted
		}
	}
	s.noteChange(r)
	if result.Errno != 0 {
		return
	}
	isUndisturbed := !r.isOverlaid && !r.isUpset
	hasSum := s.v.disk.expectedChecksums.hasSum
	for b := first; b < end && isUndisturbed; b++ {
		switch {
		case r.Kind == checksum.FindHole && r.hadSum[b-first] && !areZero(s.v.disk.now.data[b.Sector():][:unit.SectorsPerBit]):
			s.v.n.w.failf("node %d: block %d of volume %d has the checksum of data, and is taken for a hole", s.v.n.ID, b, s.v.num)
		case !hasWholeBlock(&r.Request, b):
		case r.Kind == checksum.Write:
			hasSum[b] = true
		case (r.Kind == checksum.Backfill || r.Kind == checksum.Examine) && !result.Lacks && s.guard.Stats().Hinted == 0:
			hasSum[b] = hasSum[b] || !areZero(data[b.Sector()-unit.SectorsOf(r.Off):][:unit.SectorsPerBit])
		}
	}
	for i, value := range data {
		if isCorrupt(value) {
			data[i] = s.checkCorruption(r, unit.BitOf(unit.SectorsOf(r.Off)+unit.Sector(i)), value)
		}
	}
}

func areZero(values []uint64) bool {
	return !slices.ContainsFunc(values, func(value uint64) bool { return value != 0 })
}

// checkCorruption checks a corrupt value that a read has brought, and returns the value that the core gets.
func (s *storedSums) checkCorruption(r *guardedIO, block unit.Bit, value uint64) uint64 {
	v := s.v
	first, _ := blocksOf(&r.Request)
	isChecked := !r.isOverlaid && !r.isUpset && (!r.hasBadEdge || hasWholeBlock(&r.Request, block))
	switch {
	case r.Kind == checksum.Vouch:
	case isChecked && r.hadSum[block-first]:
		v.n.w.failf("node %d: block %d of volume %d has a checksum, and its corruption leaves the disk", v.n.ID, block, v.num)
	case isChecked && r.Kind == checksum.Read && s.hadGoodCopyInReach(r, block):
		v.n.w.failf("node %d: the corruption of block %d of volume %d leaves the disk, and a good copy is in reach\n%s", v.n.ID, block, v.num, v.n.w.Dump())
	case r.Kind == checksum.Read:
		v.n.w.Cover["checksums: corruption gets past, and no good copy is in reach"]++
	}
	if v.n.Core.ReadsForComparison(r.io.ID) {
		return value
	}
	return r.trueValues[value]
}

// quietFor is for how long nothing must have happened, so that no write and no late answer can keep a peer from counting.
const quietFor = 5 * Second

// hadGoodCopyInReach reports whether a read that has just ended had to get a block from another disk.
func (s *storedSums) hadGoodCopyInReach(r *guardedIO, block unit.Bit) bool {
	v, w := s.v, s.v.n.w
	first, end := blocksOf(&r.Request)
	ours, _ := v.status()
	if r.changes != w.changes || w.now-r.begunAt >= Second || s.lateAt > 0 && w.now-s.lateAt < 6*quietFor || v.disk.ill() ||
		ours.Disk != state.UpToDate || (block+1).Sector() > ours.Size {
		return false
	}
	if slices.ContainsFunc(w.Nodes, func(n *Node) bool { return n != v.n && n.Core != nil && n.Core.Primary() }) && v.n.Core.Primary() {
		return false // Beside two Primaries only an equal copy counts.
	}
	isQuiet := func(o *Volume) bool {
		return o.sums != nil && o.Disk() == state.UpToDate && !o.disk.ill() && slices.Max(o.disk.expectedChecksums.writtenAt[first:end]) < r.begunAt-quietFor
	}
	return isQuiet(v) && slices.ContainsFunc(w.Nodes, func(n *Node) bool {
		o := n.volume(v.num)
		if n == v.n || n.Core == nil || !isQuiet(o) || !v.isInSyncWith(n) || !o.isInSyncWith(v.n) {
			return false
		}
		isCorrupt := slices.ContainsFunc(slices.Collect(maps.Keys(o.disk.corrupt)), func(at unit.Sector) bool { return unit.BitOf(at) == block })
		return !isCorrupt && !o.sums.wasCorrupt[block] && (o.disk.expectedChecksums.hasSum[block] || o.fitsStoredPage(block))
	})
}

func (v *Volume) isInSyncWith(peer *Node) bool {
	for _, c := range v.n.Core.Status().Conns {
		if c.Peer == peer.ID && c.AnswersComparisons {
			return slices.ContainsFunc(c.Devices, func(p replication.PeerDeviceStatus) bool {
				return p.Vol == int(v.num) && p.Repl == state.Established && p.Disk == state.UpToDate && p.OutOfSync == 0
			})
		}
	}
	return false
}

// fitsStoredPage reports whether the data of a block fit the page that the disk has stored, and that a crash has made a hint.
func (v *Volume) fitsStoredPage(block unit.Bit) bool {
	d := v.disk
	sum := checksum.Of(bytesOf(d.now.data[block.Sector():][:unit.SectorsPerBit]))
	return v.sums.stored != nil && checksum.At(v.sums.stored, int(block)) == sum && d.expectedChecksums.writtenAt[block] < v.sums.attachedAt
}
