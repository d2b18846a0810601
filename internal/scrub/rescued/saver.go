package rescued

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/statefile"
)

// This file saves the blocks that the resync after a crash is about to overwrite, so that an administrator can bring
// them back. The resync waits for the save, and its disk is Inconsistent meanwhile. So a file system that is full or
// hangs may hold the resync up only for a moment, and the blocks then stay in memory until they can be written.

const (
	// MostBlocks is how many blocks one resync saves, and how many may wait in memory. They take 64 MiB.
	MostBlocks = 8192
	// Corruption hits single blocks, and large writes must not use up their room. So the second half of MostBlocks is
	// reserved for writes of the resync that change at most fewBlocks.
	fewBlocks = 2

	saveTimeout = time.Second // It is far below the time after which a disk counts as hung.
	retryPause  = 5 * time.Second
	warnEvery   = time.Minute
)

// Saver saves the blocks of one resource.
type Saver struct {
	ctx  context.Context
	home *statefile.Home
	log  zerolog.Logger

	append func(scrubbed.File, ...scrubbed.Block) error // It is File.Append, except in tests.

	mu      sync.Mutex
	present *session   // It is nil until a resync has a block.
	due     []*session // These have something that is not stored yet. The first one is being written.
	waiting int        // The blocks that they have.
	isStuck bool       // The writer has failed or is late, so nobody waits for it.
}

// session is one resync, with its interruptions.
type session struct {
	blocks         []scrubbed.Block // They are not stored yet.
	taken, unsaved uint64
	stable         chan struct{} // It is closed when what blocks has now is stored.

	// These belong to the writer.
	summary Summary
	file    scrubbed.File
	inFile  int
}

// NewSaver returns a saver that writes until ctx ends.
func NewSaver(ctx context.Context, home *statefile.Home, log zerolog.Logger) *Saver {
	return &Saver{ctx: ctx, home: home, log: log, append: scrubbed.File.Append}
}

// EndResync says that a resync has ended, so that the next one gets its own files and its own limit.
func (s *Saver) EndResync() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.present = nil
}

// Save takes the blocks that one write is about to change. It returns when they are on stable storage, or a second later.
func (s *Saver) Save(blocks []scrubbed.Block) {
	stable := s.take(blocks)
	if stable == nil {
		return
	}
	select {
	case <-stable:
	case <-time.After(saveTimeout):
		s.mu.Lock()
		defer s.mu.Unlock()
		s.isStuck = len(s.due) > 0
	}
}

// take queues blocks within the limits, and returns what the caller has to wait for, or nil.
func (s *Saver) take(blocks []scrubbed.Block) (stable chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.present == nil {
		s.present = &session{}
	}
	x, room := s.present, MostBlocks
	if len(blocks) > fewBlocks {
		room /= 2
	}
	n := max(min(len(blocks), room-max(int(x.taken), s.waiting)), 0)
	x.blocks, x.taken, x.unsaved = append(x.blocks, blocks[:n]...), x.taken+uint64(n), x.unsaved+uint64(len(blocks)-n)
	s.waiting += n
	if x.stable == nil {
		x.stable = make(chan struct{})
		s.due = append(s.due, x)
		if len(s.due) == 1 {
			go s.writeAll()
		}
	}
	if n == 0 || s.isStuck {
		return nil
	}
	return x.stable
}

// writeAll stores what is due, and ends when nothing is left.
func (s *Saver) writeAll() {
	for isLeft := true; isLeft; {
		s.mu.Lock()
		x := s.due[0]
		blocks, unsaved, stable := x.blocks, x.unsaved, x.stable
		x.blocks, x.stable = nil, nil
		s.mu.Unlock()

		s.writeWithRetry(x, blocks, unsaved)
		close(stable)

		s.mu.Lock()
		s.due, s.waiting, s.isStuck = slices.Delete(s.due, 0, 1), s.waiting-len(blocks), false
		isLeft = len(s.due) > 0
		s.mu.Unlock()
	}
}

// writeWithRetry tries to store blocks until that works, or the resource is taken down.
func (s *Saver) writeWithRetry(x *session, blocks []scrubbed.Block, unsaved uint64) {
	failed := make(chan error, 1)
	defer close(failed)
	go s.warnUntilClosed(failed)
	for isFirst := true; ; isFirst = false {
		err := s.home.Use(statefile.Resyncs, func(dir string) error { return s.write(x, dir, &blocks, unsaved) })
		switch {
		case err == nil:
			return
		case s.ctx.Err() != nil:
			s.log.Error().Err(err).Int("blocks", len(blocks)).Msg("blocks that the resync after a crash has overwritten could not be saved")
			return
		case isFirst:
			failed <- err
		}
		_ = pause.For(s.ctx, retryPause) // When the resource ends, there is one more try.
	}
}

// warnUntilClosed keeps a finding of health alive for as long as a write has failed or hangs.
func (s *Saver) warnUntilClosed(failed <-chan error) {
	why := errors.New("the file system does not answer")
	for {
		select {
		case err, isOpen := <-failed:
			why = err
			if !isOpen {
				return
			}
		case <-time.After(warnEvery):
		}
		s.log.Warn().EmbedObject(logbook.Finding.Then("Make room in the file system of " + s.home.Path(statefile.Resyncs) + ", or repair it, before the resource or the daemon is stopped.")).
			Err(why).Msg("blocks that the resync after a crash has overwritten are saved only in memory")
	}
}

// write appends blocks, which it then takes out of the slice, and stores the summary.
func (s *Saver) write(x *session, dir string, blocks *[]scrubbed.Block, unsaved uint64) error {
	if x.summary.ID == 0 {
		highest, err := makeRoom(dir)
		if err != nil {
			s.log.Info().Err(err).Msg("the blocks of an old resync could not be removed")
		}
		x.summary.ID = max(uint64(time.Now().UnixMilli()), highest+1)
		s.log.Info().Str("folder", dir).Uint64("id", x.summary.ID).Msg("the resync after a crash saves the blocks that it changes without a known write")
	}
	if len(*blocks) > 0 {
		if err := s.appendTo(x, dir, *blocks); err != nil {
			return err
		}
		for _, b := range (*blocks)[:min(len(*blocks), mostListed-len(x.summary.First))] {
			x.summary.First = append(x.summary.First, control.ScrubPosition{Volume: b.Volume, Offset: b.Offset})
		}
		x.summary.Blocks, *blocks = x.summary.Blocks+uint64(len(*blocks)), nil
	}
	x.summary.Unsaved = unsaved
	return summaryFile.Write(summaryPath(dir, x.summary.ID), x.summary)
}

func (s *Saver) appendTo(x *session, dir string, blocks []scrubbed.Block) error {
	if x.inFile == 0 {
		self := slices.Collect(maps.Keys(blocks[0].Losers))[0]
		x.file = scrubbed.NewFile(dir, x.summary.ID, self)
	}
	x.file = x.file.In(dir)
	if err := s.append(x.file, blocks...); err != nil {
		if x.inFile == 0 {
			_ = os.Remove(x.file.Path) // It has no block, and may not be there at all.
		}
		x.inFile = 0
		return err
	}
	x.inFile += len(blocks)
	return nil
}
