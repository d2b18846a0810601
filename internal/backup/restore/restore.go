// Package restore writes a volume of a state to a file, to a disk, or to a resource.
//
//	Job: hold the state, check it, remember the beginning --> Volume --> Target: a file, a disk or an NBD socket
//	     then remember the end, and release the state
//
// Package unfinished has the memory of a restore that has not ended.
package restore

import (
	"context"
	"fmt"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/folder"
)

// A Target takes one volume. Nothing of it is changed before the first write.
type Target interface {
	// Write and Zero are called in ascending order, and may return before they are done.
	Write(data []byte, offset int64) error
	Zero(offset, length int64) error
	// Finish makes all that was written durable.
	Finish() error
	Close() error
}

// Source is a state that is open.
type Source interface {
	Read(ctx context.Context, volume int, take func(*block.Batch) error) error
}

// mostZeroes bounds one call of Zero, so that a large hole shows progress and can be interrupted.
const mostZeroes = 256 << 20

// Volume writes all of a volume, also its holes.
func Volume(ctx context.Context, from Source, v folder.Volume, to Target, progress folder.Progress) error {
	done := int64(0)
	zeroUntil := func(end int64) error {
		for done < end {
			length := min(end-done, mostZeroes)
			if err := to.Zero(done, length); err != nil {
				return err
			}
			done += length
			if progress(done, v.Size); ctx.Err() != nil {
				return context.Cause(ctx)
			}
		}
		return nil
	}
	err := from.Read(ctx, v.Number, func(b *block.Batch) error {
		// The blocks may come from another machine, which must not get us to write behind the volume's end.
		if err := block.CheckRuns(b.Runs, block.Count(done), block.Count(v.Size)); err != nil {
			return fmt.Errorf("the blocks of volume %d are out of place: %w", v.Number, err)
		}
		defer func() { progress(done, v.Size) }()
		return b.Each(func(r block.Run, data []byte, _ []block.Hash) error {
			if err := zeroUntil(r.First * block.Size); err != nil || r.IsZero {
				return err
			}
			data = data[:min(int64(len(data)), v.Size-done)]
			done += int64(len(data))
			return to.Write(data, r.First*block.Size)
		})
	})
	if err == nil {
		err = zeroUntil(v.Size)
	}
	if err != nil {
		return err
	}
	return to.Finish()
}

func tooSmall(path string, has, needs int64) error {
	return fmt.Errorf("%s has %d bytes, and the volume needs %d. Choose a larger target, or grow this one", path, has, needs)
}
