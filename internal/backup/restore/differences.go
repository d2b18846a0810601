package restore

import (
	"context"
	"io"
	"iter"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/replication/engine/grains"
)

// This file restores only the blocks of a volume that differ from the state.

// A readableTarget tells what it has, until the first write.
type readableTarget interface {
	Target
	io.ReaderAt
}

// differences are the blocks of one volume that have to be written.
type differences struct {
	from   backup.Reader
	volume folder.Volume
	set    *grains.Set
}

// findDifferences also checks the blocks of the state that it finds. base is as for backup.Reader.Differences.
func findDifferences(ctx context.Context, from backup.Reader, v folder.Volume, to readableTarget, base string, progress func(step string) folder.Progress) (*differences, error) {
	d := &differences{from, v, grains.New(v.Size)}
	if _, isDisk := to.(*disk); isDisk { // Its head is erased for as long as the restore takes.
		d.set.Add(0, headSize)
	}
	found := func(r block.Run) { d.set.Add(r.First*block.Size, r.Count*block.Size) }
	if err := from.Differences(ctx, v.Number, to, base, found, progress("comparing")); err != nil {
		return nil, err
	}
	for runs := range d.requests() {
		if err := from.ReadRuns(ctx, v.Number, runs, nil); err != nil {
			return nil, err
		}
		progress("checking")(min(runs[len(runs)-1].End()*block.Size, v.Size), v.Size)
	}
	return d, nil
}

// requests cuts the differences into lists that are long enough for a round trip not to count, and short enough to show progress.
func (d *differences) requests() iter.Seq[[]block.Run] {
	const mostBlocks = 1 << 30 / block.Size
	return func(yield func([]block.Run) bool) {
		var runs []block.Run
		room := int64(mostBlocks)
		for from, to := range d.set.Within(0, d.volume.Size) {
			for next, end := from/block.Size, block.Count(to); next < end; {
				run := block.Run{First: next, Count: min(end-next, room)}
				if runs, room, next = append(runs, run), room-run.Count, run.End(); room > 0 && len(runs) < folder.MaxRuns {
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
func (d *differences) write(ctx context.Context, to Target, progress folder.Progress) (written int64, _ error) {
	w := &writer{ctx: ctx, volume: d.volume, to: to, progress: progress}
	for runs := range d.requests() {
		err := w.write(runs, func(take func(*block.Batch) error) error { return d.from.ReadRuns(ctx, d.volume.Number, runs, take) })
		if err != nil {
			return w.written, err
		}
	}
	return w.written, to.Finish()
}
