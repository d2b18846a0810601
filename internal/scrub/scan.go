package scrub

import (
	"context"
	"errors"
	"math/bits"
	"slices"
	"sync"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file makes one pass through a volume. Several extents of 4 MiB are compared at once, and then settled in order,
// which means that their differing blocks are repaired or listed. Holes are skipped. A comparison also backfills: where
// all copies agree, the disks compute the checksums that they lack.

// extentsAhead is how many extents are compared at once. The pacer says how many of them may read.
const extentsAhead = 2 * maxComparisons

// holeSizes are the sizes of the holes that are skipped as a whole. Each extent is asked about, too.
var holeSizes = []uint64{1 << 30, 64 << 20}

// span is a range of a volume that has been compared or skipped.
type span struct {
	from, end uint64
	repair.Report
	err error
}

// scan goes from the position to the end of a volume.
func (j *job) scan(ctx context.Context, v Volume) error {
	if j.s.Position.Volume != v.Number {
		j.s.Position = control.ScrubPosition{Volume: v.Number}
	}
	// A volume with one disk is backfilled too, because no other copy could know better.
	r := reader{volume: v, copies: ofAllDisks(j.copies(v.Number)), leastCopies: bits.OnesCount32(v.Disks)}
	if j.s.IsRepairing {
		r.nextSuspect = j.nextSuspect
	}
	return r.each(ctx, j.s.Position.Offset, func(s span) error {
		if err := j.settle(ctx, v.Number, s); err != nil {
			return err
		}
		j.moveTo(control.ScrubPosition{Volume: v.Number, Offset: s.end})
		return j.checkMany()
	})
}

// copies returns the copies of a volume at the job's pace.
func (j *job) copies(volume uint32) repair.Volume {
	return repeatingDropped(j.pacer.pace(volume, j.k.res.Copies(volume)))
}

// repeatingDropped retries a read-only comparison that was dropped, because the cause is usually brief, and all extents
// that were compared ahead would be lost. A comparison that backfills is not retried, because it could then meet fewer
// disks than have agreed.
func repeatingDropped(copies repair.Volume) repair.Volume {
	return func(ctx context.Context, r compare.Request, data []byte) (compare.Result, error) {
		backfills := r.Kind == compare.Digests && r.Backfillers != 0
		backoff := pause.Backoff{First: firstPause}
		for {
			delay := backoff.Next()
			seen, err := copies(ctx, r, data)
			if err != nil || seen.Outcome != compare.Dropped || r.Expected != nil || r.Tested != 0 || backfills || delay > longestPause {
				return seen, err
			}
			if err := pause.For(ctx, delay); err != nil {
				return seen, err
			}
		}
	}
}

// ofAllDisks wraps copies, so that a comparison fails unless every configured disk has taken part.
func ofAllDisks(copies repair.Volume) repair.Volume {
	return func(ctx context.Context, r compare.Request, data []byte) (compare.Result, error) {
		seen, err := copies(ctx, r, data)
		if err == nil && seen.Outcome == compare.Seen && r.Kind != compare.Forget && len(seen.Copies) < seen.Disks {
			return seen, obstacle("not every disk has all writes yet")
		}
		return seen, err
	}
}

// nextSuspect returns the first offset at or after a position that the second pass has to read, which may be past the end.
func (j *job) nextSuspect(p control.ScrubPosition, end uint64) uint64 {
	if comparePositions(p, j.suspectsFrom) < 0 {
		return p.Offset
	}
	if i, _ := slices.BinarySearchFunc(j.suspects, p, comparePositions); i < len(j.suspects) && j.suspects[i].Volume == p.Volume {
		return j.suspects[i].Offset
	}
	return end
}

// reader compares the extents of a volume ahead of the job.
type reader struct {
	volume      Volume
	copies      repair.Volume
	leastCopies int                                              // So many disks have to agree before one backfills a checksum.
	nextSuspect func(p control.ScrubPosition, end uint64) uint64 // It is nil in the first pass.
	out         chan chan span                                   // In the order of their offsets.
	tasks       sync.WaitGroup
}

// each calls settle for the stretches from an offset to the end of the volume, in their order.
func (r *reader) each(ctx context.Context, from uint64, settle func(span) error) error {
	r.out = make(chan chan span, extentsAhead)
	readCtx, cancel := context.WithCancel(ctx)
	defer r.tasks.Wait()
	defer cancel()
	r.tasks.Go(func() { r.readFrom(readCtx, from) })
	for next := range r.out {
		s := <-next
		if s.err != nil {
			return s.err
		}
		if err := settle(s); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (r *reader) readFrom(ctx context.Context, at uint64) {
	defer close(r.out)
	for at < r.volume.Bytes {
		result := make(chan span, 1)
		select {
		case r.out <- result:
		case <-ctx.Done():
			return
		}
		end, err := r.skip(ctx, at)
		if err != nil || end > at {
			result <- span{from: at, end: end, err: err}
			at = end
			if err != nil {
				return
			}
			continue
		}
		extent := r.rangeAt(at, repair.ExtentBytes)
		r.tasks.Go(func() { result <- r.compare(ctx, extent) })
		at += uint64(extent.Bytes)
	}
}

// rangeAt returns the range from an offset to the next multiple of size, or to the end of the volume.
func (r *reader) rangeAt(at, size uint64) repair.Range {
	return repair.Range{Offset: at, Bytes: uint32(min(size-at%size, r.volume.Bytes-at))}
}

// skip returns the end of what need not be read at an offset.
func (r *reader) skip(ctx context.Context, at uint64) (end uint64, err error) {
	if r.nextSuspect != nil {
		if next := r.nextSuspect(control.ScrubPosition{Volume: r.volume.Number, Offset: at}, r.volume.Bytes); next > at {
			return min(next, r.volume.Bytes), nil
		}
	}
	for _, size := range holeSizes {
		if at%size != 0 {
			continue
		}
		part := r.rangeAt(at, size)
		if isHole, _, err := r.copies.IsHole(ctx, part); err != nil || isHole {
			return at + uint64(part.Bytes), err
		}
	}
	return at, nil
}

func (r *reader) compare(ctx context.Context, extent repair.Range) span {
	isHole, report, err := r.copies.IsHole(ctx, extent)
	if err == nil && !isHole {
		report, err = r.copies.Backfill(ctx, extent, r.leastCopies)
	}
	return span{extent.Offset, extent.Offset + uint64(extent.Bytes), report, err}
}

// settle repairs the blocks of a span as far as the pass may. The remaining blocks are counted only when the whole span
// is done, because an interrupted span is compared again.
func (j *job) settle(ctx context.Context, volume uint32, s span) error {
	var policy repair.Policy
	if j.s.IsRepairing {
		policy.Repair, policy.Keep = j.s.Options.Repair, j.s.Options.Keep
		policy.Save = func(c repair.Change) error { return j.save(ctx, volume, c) }
	}
	left := s.Blocks
	if j.mayWrite {
		var err error
		if left, err = j.repairAll(ctx, volume, s.Blocks, policy); err != nil {
			return err
		}
	}
	j.s.Left += countBlocks(left, func(repair.Block) bool { return true })
	for _, b := range left {
		j.list(volume, b)
	}
	if checksums := &j.s.Checksums; !j.s.IsRepairing {
		checksums.Nodes, checksums.Backfilled, checksums.Lacking = checksums.Nodes|s.WithChecksums, checksums.Backfilled+s.Backfilled, checksums.Lacking+s.Missing
	}
	if !j.s.IsRepairing && len(left) > 0 {
		j.s.Differing += countBlocks(left, repair.Block.Differs)
		j.suspects = append(j.suspects, control.ScrubPosition{Volume: volume, Offset: s.from})
	}
	return nil
}

// countBlocks counts the blocks of 4 KiB in which a part meets a condition. The parts are in the order of their offsets.
func countBlocks(parts []repair.Block, meets func(repair.Block) bool) uint64 {
	var blocks []uint64
	for _, b := range parts {
		if meets(b) {
			blocks = append(blocks, b.Offset/unit.BlockSize)
		}
	}
	return uint64(len(slices.Compact(blocks)))
}

// mostTries is how often a block is compared again that keeps changing.
const mostTries = 4

// repairAll repairs what a policy allows, and returns the blocks that are left.
func (j *job) repairAll(ctx context.Context, volume uint32, blocks []repair.Block, policy repair.Policy) (left []repair.Block, err error) {
	var done []repair.Block
	for _, b := range blocks {
		var rest []repair.Block
		var isRepaired bool
		if rest, isRepaired, err = j.repairBlock(ctx, volume, b, policy, mostTries); err != nil {
			break
		}
		left = append(left, rest...)
		if isRepaired {
			done = append(done, b)
		}
	}
	j.countRepaired(done)
	return left, err
}

func (j *job) countRepaired(done []repair.Block) {
	j.s.Repaired += countBlocks(done, repair.Block.IsDisputed)
	var repaired repairCounts
	for i, b := range done {
		isSameBlock := i > 0 && done[i-1].Offset/unit.BlockSize == b.Offset/unit.BlockSize && !done[i-1].IsDisputed()
		if !b.IsDisputed() && !isSameBlock {
			repaired.add(b)
		}
	}
	j.count(repaired)
}

func (j *job) count(repaired repairCounts) {
	j.s.Rewritten += repaired.blocks
	j.s.Checksums.Rewritten += repaired.corrupt
	j.s.Checksums.RewrittenOn |= repaired.corruptOn
}

// repairBlock repairs one block. If the block has changed meanwhile, it is compared again.
func (j *job) repairBlock(ctx context.Context, volume uint32, b repair.Block, policy repair.Policy, tries int) (left []repair.Block, isRepaired bool, err error) {
	copies := j.copies(volume)
	outcome, err := j.k.repair(ctx, volume, copies, b, policy)
	switch {
	case errors.Is(err, repair.ErrNotTaken), err == nil && (outcome == repair.Left || outcome == repair.Changed && tries == 0):
		return []repair.Block{b}, false, nil
	case err != nil || outcome == repair.Repaired:
		return nil, err == nil, err
	}
	report, err := ofAllDisks(copies).Compare(ctx, b.Range)
	if err != nil {
		return nil, false, err
	}
	for _, part := range report.Blocks {
		rest, isPartRepaired, err := j.repairBlock(ctx, volume, part, policy, tries-1)
		if err != nil {
			return nil, false, err
		}
		left, isRepaired = append(left, rest...), isRepaired || isPartRepaired
	}
	return left, isRepaired && len(left) == 0, nil
}

// list adds a block to those that the record names.
func (j *job) list(volume uint32, b repair.Block) {
	next := control.ScrubBlocks{Volume: volume, Offset: b.Offset, Bytes: uint64(b.Bytes),
		Differs: b.Differs(), Outvoted: nodeSet(b.Outvoted()...), Unreadable: nodeSet(b.Unreadable()...), IsLost: b.IsLost(),
		Corrupt: nodeSet(b.Corrupt()...), ByChecksum: b.IsDecidedByChecksum()}
	j.s.Outvoted |= next.Outvoted
	if n := len(j.s.Blocks); n > 0 {
		last := &j.s.Blocks[n-1]
		follower := *last
		follower.Offset, follower.Bytes = last.Offset+last.Bytes, next.Bytes
		if follower == next {
			last.Bytes += next.Bytes
			return
		}
	}
	if len(j.s.Blocks) < mostListed {
		j.s.Blocks = append(j.s.Blocks, next)
	}
}
