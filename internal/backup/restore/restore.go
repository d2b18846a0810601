// Package restore writes a backup to a file, to a disk, or to a resource.
//
//	Job: pin the backup, verify it, record the beginning --> Volume --> VolumeTarget: a file, a disk or an NBD socket
//	     then record the end, and unpin the backup
//
// A resource that shares history with the backup gets only the blocks that differ. Package unfinished stores the record
// of a restore that has not ended.
//
//	job.go          the steps of a restore
//	restore.go      writing one volume
//	differences.go  writing only the blocks that differ
//	resource.go     a resource as the target
//	path.go         a file or a disk as the target
//	disk.go         writing to a block device
//	socket.go       writing to the daemon's NBD socket
//	view.go         a backup as a read-only view, for "urbdadm view --from"
package restore

import (
	"context"
	"fmt"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
)

// A VolumeTarget receives one volume. Nothing in it changes before the first write.
type VolumeTarget interface {
	// Write and Zero are called in ascending order, and may return before they are done.
	Write(data []byte, offset int64) error
	Zero(offset, length int64) error
	// Finish makes all that was written durable.
	Finish() error
	Close() error
}

// Source is a backup that is open.
type Source interface {
	Read(ctx context.Context, volume int, take func(*block.Batch) error) error
}

// Volume writes all of a volume, also its holes.
func Volume(ctx context.Context, from Source, v model.Volume, to VolumeTarget, progress model.Progress) error {
	w := &writer{ctx: ctx, volume: v, to: to, progress: progress}
	err := w.write([]block.Run{{Count: block.Count(v.Size)}}, func(take func(*block.Batch) error) error { return from.Read(ctx, v.Number, take) })
	if err != nil {
		return err
	}
	return to.Finish()
}

// mostZeroes bounds one call of Zero, so that a large hole shows progress and can be interrupted.
const mostZeroes = 256 << 20

// A writer gives a target some runs of a backup's volume.
type writer struct {
	ctx      context.Context
	volume   model.Volume
	to       VolumeTarget
	progress model.Progress

	left    []block.Run // These blocks are still to be written.
	written int64
}

// write writes runs, of which read hands on the blocks that have data. All their other blocks become zeroes.
func (w *writer) write(runs []block.Run, read func(take func(*block.Batch) error) error) error {
	w.left = append(w.left[:0], runs...)
	err := read(func(b *block.Batch) error { return b.Each(w.writeData) })
	if err != nil {
		return err
	}
	return w.zeroUntil(block.Count(w.volume.Size))
}

func (w *writer) writeData(r block.Run, data []byte, _ []block.Hash) error {
	if err := w.zeroUntil(r.First); err != nil || r.IsZero {
		return err
	}
	// The blocks may come from another machine, which must not get us to write anywhere else.
	if len(w.left) == 0 || w.left[0].First != r.First || w.left[0].Count < r.Count {
		return fmt.Errorf("the blocks of volume %d from block %d on are out of place", w.volume.Number, r.First)
	}
	offset, length := w.advance(r.Count)
	return w.to.Write(data[:length], offset)
}

func (w *writer) zeroUntil(end int64) error {
	for len(w.left) > 0 && w.left[0].First < end {
		if err := w.to.Zero(w.advance(min(w.left[0].Count, end-w.left[0].First, mostZeroes/block.Size))); err != nil {
			return err
		}
		if w.ctx.Err() != nil {
			return context.Cause(w.ctx)
		}
	}
	return nil
}

// advance takes some blocks off the first run that is left, and returns their bytes within the volume.
func (w *writer) advance(count int64) (offset, length int64) {
	first := &w.left[0]
	offset = first.First * block.Size
	length = min(count*block.Size, w.volume.Size-offset)
	first.First, first.Count = first.First+count, first.Count-count
	if first.Count == 0 {
		w.left = w.left[1:]
	}
	w.written += length
	w.progress(offset+length, w.volume.Size)
	return offset, length
}

func tooSmall(path string, has, needs int64) error {
	return fmt.Errorf("%s has %d bytes, and the volume needs %d. Choose a larger target, or grow this one", path, has, needs)
}
