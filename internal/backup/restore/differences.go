package restore

import (
	"cmp"
	"context"
	"io"
	"iter"
	"slices"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/replication/engine/grains"
)

// This file restores only the blocks of a volume that differ from the backup. It finds them, verifies them in the
// backup, and then writes them.

// A readableTarget can be read until the first write.
type readableTarget interface {
	VolumeTarget
	io.ReaderAt
}

// differences are the blocks of one volume that have to be written.
type differences struct {
	from   backup.Reader
	volume model.Volume

	// listed has the exact runs until they take too much memory. set then takes over, which is a bitmap with coarser
	// units (grains).
	listed []block.Run
	set    *grains.Set

	holes int64 // The bytes among the differences that are holes in the backup, and have not been compared.
}

func (d *differences) add(r block.Run) {
	if r.IsZero {
		d.holes += min(r.End()*block.Size, d.volume.Size) - r.First*block.Size
	}
	r.IsZero = false
	d.listed = block.Append(d.listed, r)
	if d.set == nil && len(d.listed) <= block.MostListed {
		return
	}
	if d.set == nil {
		d.set = grains.New(d.volume.Size)
	}
	for _, r := range d.listed {
		d.set.Add(r.First*block.Size, r.Count*block.Size)
	}
	d.listed = d.listed[:0]
}

// ranges returns the first block and the end of each run. They ascend, and do not touch.
func (d *differences) ranges(yield func(first, end int64) bool) {
	if d.set != nil {
		for from, to := range d.set.Within(0, d.volume.Size) {
			if !yield(from/block.Size, block.Count(to)) {
				return
			}
		}
		return
	}
	slices.SortFunc(d.listed, func(a, b block.Run) int { return cmp.Compare(a.First, b.First) })
	for left := d.listed; len(left) > 0; {
		first, end := left[0].First, left[0].First
		for ; len(left) > 0 && left[0].First <= end; left = left[1:] {
			end = max(end, left[0].End())
		}
		if !yield(first, min(end, block.Count(d.volume.Size))) {
			return
		}
	}
}

// findDifferences also checks the blocks of the backup that it finds. base is as for backup.Reader.Differences.
func findDifferences(ctx context.Context, from backup.Reader, v model.Volume, to readableTarget, base string, progress func(step string) model.Progress) (*differences, error) {
	d := &differences{from: from, volume: v}
	if disk, isDisk := to.(*disk); isDisk && !disk.keepHead() { // Its head is erased for as long as the restore takes.
		d.add(block.Run{Count: headSize / block.Size})
	}
	if err := from.Differences(ctx, v.Number, to, base, d.add, progress("comparing")); err != nil {
		return nil, err
	}
	return d, d.check(ctx, progress("checking"))
}

func (d *differences) check(ctx context.Context, progress model.Progress) error {
	for runs := range d.requests() {
		if err := d.from.ReadRuns(ctx, d.volume.Number, runs, nil); err != nil {
			return err
		}
		progress(min(runs[len(runs)-1].End()*block.Size, d.volume.Size), d.volume.Size)
	}
	return nil
}

// requests cuts the differences into lists that are long enough to amortize a round trip, and short enough to show
// progress.
func (d *differences) requests() iter.Seq[[]block.Run] {
	const mostBlocks = 1 << 30 / block.Size
	return func(yield func([]block.Run) bool) {
		var runs []block.Run
		room := int64(mostBlocks)
		for next, end := range d.ranges {
			for next < end {
				run := block.Run{First: next, Count: min(end-next, room)}
				runs, room, next = append(runs, run), room-run.Count, run.End()
				if room > 0 && len(runs) < model.MaxRuns {
					continue
				}
				if !yield(runs) {
					return
				}
				runs, room = nil, mostBlocks
			}
		}
		if len(runs) > 0 {
			yield(runs)
		}
	}
}

// write returns how many bytes it has written or zeroed.
func (d *differences) write(ctx context.Context, to VolumeTarget, progress model.Progress) (written int64, _ error) {
	w := &writer{ctx: ctx, volume: d.volume, to: to, progress: progress}
	for runs := range d.requests() {
		err := w.write(runs, func(take func(*block.Batch) error) error { return d.from.ReadRuns(ctx, d.volume.Number, runs, take) })
		if err != nil {
			return w.written, err
		}
	}
	return w.written, to.Finish()
}
