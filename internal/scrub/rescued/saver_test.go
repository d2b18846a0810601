package rescued

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/statefile"
)

// blocks returns n short blocks from a block number on. The saved copy has the byte fill.
func blocks(first, n int, fill byte) (all []scrubbed.Block) {
	for i := range n {
		all = append(all, scrubbed.Block{Offset: uint64(first+i) * 4096, Winner: []byte{0}, Losers: map[uint8][]byte{1: {fill}}})
	}
	return all
}

func newSaver(t *testing.T, log *bytes.Buffer) (s *Saver, dir string) {
	home := statefile.NewHome(statefile.Roots{statefile.VarLib: t.TempDir()}, "r0")
	return NewSaver(t.Context(), home, zerolog.New(zerolog.SyncWriter(log))), home.Path(statefile.Resyncs)
}

func isSaved(t *testing.T, dir string, block int, fill byte) {
	t.Helper()
	if b, _, err := Find(dir, 0, control.ScrubPosition{Offset: uint64(block) * 4096}); err != nil || b.Losers[1][0] != fill {
		t.Errorf("block %d is saved as %v (%v)", block, b.Losers, err)
	}
}

func TestLargeWritesLeaveRoomForCorruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, dir := newSaver(t, &bytes.Buffer{})
		s.Save(blocks(0, MostBlocks, 1))
		s.Save(blocks(MostBlocks, 3, 1))
		s.Save(blocks(20000, 1, 2))
		isSaved(t, dir, 20000, 2)
		if all, _ := Summaries(dir); len(all) != 1 || all[0].Blocks != MostBlocks/2+1 || all[0].Unsaved != MostBlocks/2+3 || len(all[0].First) != mostListed {
			t.Errorf("the summaries are %+v", all)
		}
		if _, _, err := Find(dir, 0, control.ScrubPosition{Offset: MostBlocks * 4096}); !errors.Is(err, ErrNotSaved) {
			t.Errorf("a block beyond the limit: %v", err)
		}

		s.EndResync()
		s.Save(blocks(20000, 3, 3))
		isSaved(t, dir, 20000, 3)
		if all, _ := Summaries(dir); len(all) != 2 || all[0].Blocks != 3 {
			t.Errorf("the summaries after the next resync are %+v", all)
		}
	})
}

// A file system that is full or hangs costs the resync one second, and no block.
func TestBlocksWaitInMemory(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			var isRepaired atomic.Bool
			s, dir := newSaver(t, &log)
			s.append = func(f scrubbed.File, blocks ...scrubbed.Block) error {
				for hangs && !isRepaired.Load() {
					time.Sleep(time.Second)
				}
				if !isRepaired.Load() {
					return syscall.ENOSPC
				}
				return f.Append(blocks...)
			}
			began := time.Now()
			for i := range 10 {
				s.Save(blocks(i, 1, 1))
				if i == 5 {
					s.EndResync()
				}
			}
			if took := time.Since(began); took != saveTimeout {
				t.Errorf("the resync has waited for %v", took)
			}
			time.Sleep(3*warnEvery + 10*time.Second)
			isRepaired.Store(true)
			time.Sleep(retryPause)
			synctest.Wait()
			if n := strings.Count(log.String(), "only in memory"); n < 3 || n > 4 {
				t.Errorf("there are %d warnings in three minutes", n)
			}
			for i := range 10 {
				isSaved(t, dir, i, 1)
			}
			if all, damaged := Summaries(dir); len(all) != 2 || all[0].Blocks != 4 || all[1].Blocks != 6 || damaged != nil {
				t.Errorf("the summaries are %+v, %v", all, damaged)
			}
		})
	}
}

func TestOldestResyncsMakeRoom(t *testing.T) {
	for _, c := range []struct{ files, mibs, kept int }{{keptResyncs + 5, 0, keptResyncs}, {5, 64, 3}} {
		dir := t.TempDir()
		for id := 1; id <= c.files; id++ {
			path := filepath.Join(dir, fmt.Sprint(id, ".1.0.blocks"))
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, int64(c.mibs)<<20)); err != nil {
				t.Fatal(err)
			}
		}
		highest, err := makeRoom(dir)
		if left := resyncsIn(dir); err != nil || highest != uint64(c.files) || len(left) != c.kept || left[0].id != highest {
			t.Errorf("%d of %d resyncs of %d MiB are left (%v)", len(left), c.files, c.mibs, err)
		}
	}
}
