package scrub

import (
	"context"
	"errors"
	"math/bits"
	"slices"
	"sync"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/scrub/mend"
	"github.com/urbd/urbd/replication/look"
	"github.com/urbd/urbd/replication/unit"
)

// This file takes a pass through one volume. Several extents are compared at once, and settled one after the other.

// extentsAhead is how many extents are compared at once. The pacer says how many of them may read.
const extentsAhead = 2 * mostLooks

// holeSizes are the sizes of the holes that are skipped as a whole. Each extent is asked about, too.
var holeSizes = []uint64{1 << 30, 64 << 20}

// span is a range of a volume that has been compared or skipped.
type stretch struct {
	from, end uint64
	mend.Report
	err error
}

// scan goes from the position to the end of a volume.
func (j *job) scan(ctx context.Context, v Volume) error {
	if j.s.Position.Volume != v.Number {
		j.s.Position = control.ScrubPlace{Volume: v.Number}
	}
	// A volume with one disk is backfilled too, because no other copy could know better.
	r := reader{volume: v, copies: ofAllDisks(j.copies(v.Number)), leastCopies: bits.OnesCount32(v.Disks)}
	if j.s.IsRepairing {
		r.nextSuspect = j.nextSuspect
	}
	return r.each(ctx, j.s.Position.Offset, func(s stretch) error {
		if err := j.settle(ctx, v.Number, s); err != nil {
			return err
		}
		j.moveTo(control.ScrubPlace{Volume: v.Number, Offset: s.end})
		return j.checkMany()
	})
}

// copies returns the copies of a volume at the job's pace.
func (j *job) copies(volume uint32) mend.Volume {
	return repeatingDropped(j.pacer.pace(volume, j.k.res.Copies(volume)))
}

// repeatingDropped retries a read-only comparison that was dropped, because the cause is usually brief, and all extents
// that were compared ahead would be lost. A comparison that backfills is not retried, because it could then meet fewer
// disks than have agreed.
func repeatingDropped(copies mend.Volume) mend.Volume {
	return func(ctx context.Context, r look.Request, data []byte) (look.Result, error) {
		learns := r.Kind == look.Sums && r.Learners != 0
		backoff := pause.Backoff{First: firstPause}
		for {
			delay := backoff.Next()
			seen, err := copies(ctx, r, data)
			if err != nil || seen.Outcome != look.Dropped || r.Expected != nil || r.Tested != 0 || learns || delay > longestPause {
				return seen, err
			}
			if err := pause.For(ctx, delay); err != nil {
				return seen, err
			}
		}
	}
}

// ofAllDisks wraps copies, so that a comparison fails unless every configured disk has taken part.
func ofAllDisks(copies mend.Volume) mend.Volume {
	return func(ctx context.Context, r look.Request, data []byte) (look.Result, error) {
		seen, err := copies(ctx, r, data)
		if err == nil && seen.Outcome == look.Seen && r.Kind != look.Forget && len(seen.Copies) < seen.Disks {
			return seen, obstacle("not every disk has all writes yet")
		}
		return seen, err
	}
}

// nextSuspect returns the first offset at or after a position that the second pass has to read, which may be past the end.
func (j *job) nextSuspect(p control.ScrubPlace, end uint64) uint64 {
	if comparePlaces(p, j.suspectsFrom) < 0 {
		return p.Offset
	}
	if i, _ := slices.BinarySearchFunc(j.suspects, p, comparePlaces); i < len(j.suspects) && j.suspects[i].Volume == p.Volume {
		return j.suspects[i].Offset
	}
	return end
}

// reader compares the extents of a volume ahead of the job.
type reader struct {
	volume      Volume
	copies      mend.Volume
	leastCopies int                                           // So many disks have to agree before one backfills a checksum.
	nextSuspect func(p control.ScrubPlace, end uint64) uint64 // It is nil in the first pass.
	out         chan chan stretch                             // In the order of their offsets.
	tasks       sync.WaitGroup
}

// each calls settle for the stretches from an offset to the end of the volume, in their order.
func (r *reader) each(ctx context.Context, from uint64, settle func(stretch) error) error {
	r.out = make(chan chan stretch, extentsAhead)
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
		result := make(chan stretch, 1)
		select {
		case r.out <- result:
		case <-ctx.Done():
			return
		}
		end, err := r.skip(ctx, at)
		if err != nil || end > at {
			result <- stretch{from: at, end: end, err: err}
			if at = end; err != nil {
				return
			}
			continue
		}
		extent := r.rangeAt(at, mend.ExtentBytes)
		r.tasks.Go(func() { result <- r.compare(ctx, extent) })
		at += uint64(extent.Bytes)
	}
}

// rangeAt returns the range from an offset to the next multiple of size, or to the end of the volume.
func (r *reader) rangeAt(at, size uint64) mend.Range {
	return mend.Range{Offset: at, Bytes: uint32(min(size-at%size, r.volume.Bytes-at))}
}

// skip returns the end of what need not be read at an offset.
func (r *reader) skip(ctx context.Context, at uint64) (end uint64, err error) {
	if r.nextSuspect != nil {
		if next := r.nextSuspect(control.ScrubPlace{Volume: r.volume.Number, Offset: at}, r.volume.Bytes); next > at {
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

func (r *reader) compare(ctx context.Context, extent mend.Range) stretch {
	isHole, report, err := r.copies.IsHole(ctx, extent)
	if err == nil && !isHole {
		report, err = r.copies.Learn(ctx, extent, r.leastCopies)
	}
	return stretch{extent.Offset, extent.Offset + uint64(extent.Bytes), report, err}
}

// settle repairs the blocks of a span as far as the pass may. The remaining blocks are counted only when the whole span
// is done, because an interrupted span is compared again.
func (j *job) settle(ctx context.Context, volume uint32, s stretch) error {
	var policy mend.Policy
	if j.s.IsRepairing {
		policy.Repair, policy.Keep = j.s.Options.Repair, j.s.Options.Keep
		policy.Save = func(c mend.Change) error { return j.save(ctx, volume, c) }
	}
	left := s.Blocks
	if j.mayWrite {
		var err error
		if left, err = j.mendAll(ctx, volume, s.Blocks, policy); err != nil {
			return err
		}
	}
	j.s.Left += countBlocks(left, func(mend.Block) bool { return true })
	for _, b := range left {
		j.list(volume, b)
	}
	if sums := &j.s.Checksums; !j.s.IsRepairing {
		sums.Nodes, sums.Learnt, sums.Lacking = sums.Nodes|s.Keepers, sums.Learnt+s.Learnt, sums.Lacking+s.Lacking
	}
	if !j.s.IsRepairing && len(left) > 0 {
		j.s.Differing += countBlocks(left, mend.Block.Differs)
		j.suspects = append(j.suspects, control.ScrubPlace{Volume: volume, Offset: s.from})
	}
	return nil
}

// countBlocks counts the blocks of 4 KiB in which a part meets a condition. The parts are in the order of their offsets.
func countBlocks(parts []mend.Block, meets func(mend.Block) bool) uint64 {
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

// mendAll repairs what a policy allows, and returns the blocks that are left.
func (j *job) mendAll(ctx context.Context, volume uint32, blocks []mend.Block, policy mend.Policy) (left []mend.Block, err error) {
	var done []mend.Block
	for _, b := range blocks {
		var rest []mend.Block
		var isMended bool
		if rest, isMended, err = j.mendBlock(ctx, volume, b, policy, mostTries); err != nil {
			break
		}
		if left = append(left, rest...); isMended {
			done = append(done, b)
		}
	}
	j.countMended(done)
	return left, err
}

func (j *job) countMended(done []mend.Block) {
	j.s.Repaired += countBlocks(done, mend.Block.IsDisputed)
	var mended tally
	for i, b := range done {
		isSameBlock := i > 0 && done[i-1].Offset/unit.BlockSize == b.Offset/unit.BlockSize && !done[i-1].IsDisputed()
		if !b.IsDisputed() && !isSameBlock {
			mended.add(b)
		}
	}
	j.count(mended)
}

func (j *job) count(mended tally) {
	j.s.Mended += mended.blocks
	j.s.Checksums.Mended += mended.rotten
	j.s.Checksums.MendedOn |= mended.rottenOn
}

// mendBlock repairs one block. If the block has changed meanwhile, it is compared again.
func (j *job) mendBlock(ctx context.Context, volume uint32, b mend.Block, policy mend.Policy, tries int) (left []mend.Block, isMended bool, err error) {
	copies := j.copies(volume)
	outcome, err := j.k.mend(ctx, volume, copies, b, policy)
	switch {
	case errors.Is(err, mend.ErrNotTaken), err == nil && (outcome == mend.Left || outcome == mend.Changed && tries == 0):
		return []mend.Block{b}, false, nil
	case err != nil || outcome == mend.Mended:
		return nil, err == nil, err
	}
	report, err := ofAllDisks(copies).Compare(ctx, b.Range)
	if err != nil {
		return nil, false, err
	}
	for _, part := range report.Blocks {
		rest, isPartMended, err := j.mendBlock(ctx, volume, part, policy, tries-1)
		if err != nil {
			return nil, false, err
		}
		left, isMended = append(left, rest...), isMended || isPartMended
	}
	return left, isMended && len(left) == 0, nil
}

// list adds a block to those that the record names.
func (j *job) list(volume uint32, b mend.Block) {
	next := control.ScrubBlocks{Volume: volume, Offset: b.Offset, Bytes: uint64(b.Bytes),
		Differs: b.Differs(), Outvoted: nodeSet(b.Outvoted()...), Unreadable: nodeSet(b.Unreadable()...), IsLost: b.IsLost(),
		Rotten: nodeSet(b.Rotten()...), ByChecksum: b.IsDecidedByChecksum()}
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
