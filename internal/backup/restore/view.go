package restore

import (
	"context"
	"fmt"
	"io"
	"iter"
	"sync"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// View returns a backup as a frozen view, which reads only the blocks that are asked for, and verifies each against its hash.
// The first read that fails breaks the view. Its Close closes from.
func View(ctx context.Context, from backup.Reader) view.View {
	return &backupView{ctx: ctx, from: from, broken: make(chan struct{})}
}

type backupView struct {
	ctx    context.Context
	broken chan struct{}

	mu   sync.Mutex // A reader takes one call at a time.
	from backup.Reader
	err  error
}

func (s *backupView) Info() view.Info { return view.Info{Time: s.from.Backup().Time} }

func (s *backupView) Volumes() (all []view.Volume) {
	for _, v := range s.from.Backup().Volumes {
		all = append(all, storedVolume{s, v})
	}
	return all
}

func (s *backupView) Close() error { return s.from.Close() }

func (s *backupView) Broken() <-chan struct{} { return s.broken }

func (s *backupView) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

type storedVolume struct {
	of     *backupView
	stored model.Volume
}

func (v storedVolume) Number() int                   { return v.stored.Number }
func (v storedVolume) Size() int64                   { return v.stored.Size }
func (v storedVolume) Generations() view.Generations { return v.stored.Generations }
func (v storedVolume) Release(int64)                 {}

func (v storedVolume) Extent(offset, limit int64) (length int64, isHole bool, err error) {
	end := offset + min(limit, v.Size()-offset)
	if offset < 0 || end <= offset {
		return 0, false, io.EOF
	}
	var part block.Run
	err = v.of.ask(func() (err error) {
		part, err = v.of.from.Extent(v.of.ctx, v.Number(), blocksOf(offset, end))
		return err
	})
	return min(part.End()*block.Size, end) - offset, part.IsZero, err
}

func blocksOf(offset, end int64) block.Run {
	return block.Run{First: offset / block.Size, Count: block.Count(end) - offset/block.Size}
}

// ask makes a call to the reader. The first one that fails breaks the view.
func (s *backupView) ask(call func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	if err := call(); err != nil {
		s.err = fmt.Errorf("%w: %w", view.ErrBroken, err)
		close(s.broken)
	}
	return s.err
}

func (v storedVolume) Changes() (_ iter.Seq[view.Range], isKnown bool) {
	return func(yield func(view.Range) bool) { yield(view.Range{Length: v.Size()}) }, false
}

func (v storedVolume) ReadAt(p []byte, offset int64) (int, error) {
	s, end := v.of, offset+int64(len(p))
	if offset < 0 || end > v.Size() {
		return 0, io.ErrUnexpectedEOF
	}
	if len(p) == 0 {
		return 0, s.Err()
	}
	clear(p)
	wanted := blocksOf(offset, end)
	take := func(b *block.Batch) error {
		if err := block.CheckRuns(b.Runs, wanted.First, wanted.End()); err != nil { // They may come from another machine.
			return fmt.Errorf("the blocks of volume %d are out of place: %w", v.Number(), err)
		}
		return b.Each(func(r block.Run, data []byte, _ []block.Hash) error {
			if at := r.First*block.Size - offset; !r.IsZero {
				copy(p[max(at, 0):], data[max(-at, 0):])
			}
			return nil
		})
	}
	if err := s.ask(func() error { return s.from.ReadRuns(s.ctx, v.Number(), []block.Run{wanted}, take) }); err != nil {
		return 0, err
	}
	return len(p), nil
}
