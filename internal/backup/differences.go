package backup

import (
	"context"
	"io"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// This file finds the blocks in which a backup in a folder differs from a volume, so that a restore can skip the
// others.

// folderReader is a folder.Reader here or on another machine.
type folderReader interface {
	backupReader
	HashesOf(ctx context.Context, volume int, runs []block.Run, digest block.Hash) ([]block.Hash, error)
	DifferencesTo(ctx context.Context, volume int, base string, found func(block.Run) error) error
}

// comparingReader is the Reader of a folder.
type comparingReader struct{ folderReader }

func (r comparingReader) Differences(ctx context.Context, volume int, present io.ReaderAt, base string, found func(block.Run), progress model.Progress) error {
	if base != "" {
		return r.DifferencesTo(ctx, volume, base, func(run block.Run) error {
			found(block.Run{First: run.First, Count: run.Count}) // A link sends them all as runs of zeroes.
			return nil
		})
	}
	// A hole of this many blocks counts as different. Zeroing it is quicker than reading it, and sends no data.
	const longHole = 64 << 20 / block.Size
	backup := r.Backup()
	size := backup.Volume(volume).Size
	for next, end := int64(0), block.Count(size); next < end; {
		part := block.Run{First: next, Count: min(longHole, end-next)}
		extent, err := r.Extent(ctx, volume, part)
		if err == nil && extent.IsZero && extent.Count == longHole {
			part, err = r.Extent(ctx, volume, block.Run{First: next, Count: end - next})
			found(part)
		} else if err == nil {
			err = r.compare(ctx, volume, io.NewSectionReader(present, 0, size), part, found)
		}
		if err != nil {
			return err
		}
		next = part.End()
		progress(min(next*block.Size, size), size)
	}
	return nil
}

// A comparison is one batch in flight.
type comparison struct {
	buffer    []byte
	differing []block.Run
	ended     chan error
}

// compare reads the batches in order, and keeps up to window of them in flight while they are hashed and compared.
func (r comparingReader) compare(ctx context.Context, volume int, present *io.SectionReader, part block.Run, found func(block.Run)) (err error) {
	var queue []*comparison
	finishFirst := func() *comparison {
		c := queue[0]
		if failure := <-c.ended; err == nil {
			err = failure
		}
		for _, run := range c.differing {
			found(run)
		}
		queue, c.differing = queue[1:], nil
		return c
	}
	for next := part.First; next < part.End() && err == nil && ctx.Err() == nil; next += block.PerBatch {
		var c *comparison
		if len(queue) < window {
			c = &comparison{buffer: view.Buffer(block.PerBatch * block.Size), ended: make(chan error, 1)}
		} else {
			c = finishFirst()
		}
		queue = append(queue, c)
		run := block.Run{First: next, Count: min(block.PerBatch, part.End()-next)}
		data := c.buffer[:run.Count*block.Size]
		n, unreadable := present.ReadAt(data, run.First*block.Size)
		if unreadable != nil && run.First*block.Size+int64(n) < present.Size() { // The write may repair the sector, or else reports the error.
			c.differing = []block.Run{run}
			c.ended <- nil
			continue
		}
		clear(data[n:]) // The volume may end within its last block.
		go func() { c.ended <- c.run(ctx, r, volume, run, data) }()
	}
	for len(queue) > 0 {
		finishFirst()
	}
	if err != nil {
		return err
	}
	return context.Cause(ctx)
}

func (c *comparison) run(ctx context.Context, r folderReader, volume int, run block.Run, data []byte) error {
	ours := make([]block.Hash, run.Count)
	block.HashAll(ours, run.First, data)
	theirs, err := r.HashesOf(ctx, volume, []block.Run{run}, block.Digest(ours))
	for i := range theirs {
		if ours[i] != theirs[i] {
			c.differing = block.Append(c.differing, block.Run{First: run.First + int64(i), Count: 1})
		}
	}
	return err
}
