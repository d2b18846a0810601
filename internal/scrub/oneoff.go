package scrub

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication/unit"
)

// This file has two one-off jobs, which run on the Primary beside any scrub. --undo writes back the losers, the copies
// that a repair has saved and overwritten. --give-up zeroes a lost block, which no UpToDate disk can read.

// retryInterrupted calls f, with exponential backoff, until it returns anything but repair.ErrInterrupted. It gives up
// when the delay exceeds longestPause, because an administrator's command is waiting for the result.
func retryInterrupted(ctx context.Context, f func() error) (err error) {
	backoff := pause.Backoff{First: firstPause}
	for {
		delay := backoff.Next()
		if err = f(); !errors.Is(err, repair.ErrInterrupted) || delay > longestPause {
			return err
		}
		if err := pause.For(ctx, delay); err != nil {
			return err
		}
	}
}

// giveUp writes zeroes over those sectors of a block that no good disk can read. The block then counts as automatically
// repaired.
func (j *job) giveUp(ctx context.Context) error {
	place := *j.s.Options.GiveUp
	place.Offset -= place.Offset % unit.BlockSize
	v, ok := j.view.volumeAt(place)
	if !ok || v.Number != place.Volume {
		return repair.ErrOutOfRange
	}
	copies := j.copies(v.Number)
	return retryInterrupted(ctx, func() error {
		report, err := copies.Compare(ctx, repair.Range{Offset: place.Offset, Bytes: uint32(min(unit.BlockSize, v.Bytes-place.Offset))})
		for _, b := range report.Blocks {
			if err != nil || !b.IsLost() {
				continue
			}
			var outcome repair.Outcome
			outcome, err = j.k.repair(ctx, v.Number, copies, b, repair.Policy{GiveUp: true})
			if outcome == repair.Repaired {
				j.s.Rewritten = 1
			} else if err == nil {
				err = repair.ErrInterrupted
			}
		}
		return err
	})
}

// withoutBlocks returns the next version of a complete scrub, which no longer lists some of the blocks that a range touches.
func withoutBlocks(s control.Scrub, p control.ScrubPosition, size uint64, isRepaired func(control.ScrubBlocks) bool) *control.Scrub {
	from, end := wholeBlocks(p.Offset, size)
	var blocks []control.ScrubBlocks
	var gone []uint64 // The sectors of one block may be listed apart.
	for _, b := range s.Blocks {
		if !isRepaired(b) || b.Volume != p.Volume || b.Offset >= end || b.Offset+b.Bytes <= from {
			blocks = append(blocks, b)
			continue
		}
		for at := max(b.Offset, from) / unit.BlockSize; at*unit.BlockSize < min(b.Offset+b.Bytes, end); at++ {
			gone = append(gone, at)
		}
		before, after := b, b
		before.Bytes = from - min(from, b.Offset)
		after.Offset, after.Bytes = end, max(end, b.Offset+b.Bytes)-end
		blocks = append(blocks, slices.DeleteFunc([]control.ScrubBlocks{before, after}, func(b control.ScrubBlocks) bool { return b.Bytes == 0 })...)
	}
	if len(gone) > 0 {
		s.Blocks, s.Left, s.Step = blocks, s.Left-min(s.Left, uint64(len(slices.Compact(gone)))), s.Step+1
	}
	return &s
}

// wholeBlocks rounds a range outward.
func wholeBlocks(offset, size uint64) (from, end uint64) {
	return offset / unit.BlockSize * unit.BlockSize, (offset + size + unit.BlockSize - 1) / unit.BlockSize * unit.BlockSize
}

// undo writes back the copies that a scrub has overwritten. Repaired counts them. Left counts the blocks that have been
// written since, and Differing those that had several losers.
func (j *job) undo(ctx context.Context) error {
	j.s.Repaired, j.s.Left, j.s.Differing, j.s.Done = 0, 0, 0, 0
	saved, err := withFileTimeout(ctx, func() (savedBlocks, error) { return indexSaved(j.view.dir(), j.begunAs.Options.Undo) })
	if err != nil {
		return err
	}
	j.s.Total = uint64(len(saved.last)) * unit.BlockSize
	blocks, failed := make(chan scrubbed.Block), make(chan error, 1)
	readCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { failed <- saved.send(readCtx, blocks) }()
	for {
		select {
		case b := <-blocks:
			if err := j.undoBlock(ctx, b); err != nil {
				return err
			}
			j.s.Done += unit.BlockSize
			j.progress()
		case err := <-failed:
			if err != nil {
				return err
			}
			return j.checkAllSaved(saved)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (j *job) undoBlock(ctx context.Context, b scrubbed.Block) error {
	losers := slices.Sorted(maps.Keys(b.Losers))
	if keep := j.s.Options.Keep; keep != nil {
		losers = slices.DeleteFunc(losers, func(node uint8) bool { return node != *keep })
	}
	if len(losers) == 0 {
		return nil // That node had the winner.
	}
	if slices.ContainsFunc(losers, func(node uint8) bool { return !bytes.Equal(b.Losers[node], b.Losers[losers[0]]) }) {
		j.s.Differing++
		return nil
	}
	return retryInterrupted(ctx, func() error {
		outcome, err := j.copies(b.Volume).Undo(ctx, b.Change, losers[0])
		if outcome == repair.Repaired {
			j.s.Repaired++
		} else if err == nil {
			j.s.Left++
		}
		return err
	})
}

// checkAllSaved returns an error if some of the saved blocks were not at hand.
func (j *job) checkAllSaved(saved savedBlocks) error {
	self, id := j.view.name(j.view.Self), j.s.Options.Undo
	if missing := j.s.Saved.Nodes &^ saved.nodes; j.s.Saved.ID == id && missing != 0 && missing != nodeSet(j.view.Self) {
		return fmt.Errorf("%s has saved blocks that %s lacks. Make %[1]s Primary, or copy its files %[3]s/%[4]d.* into the same folder on %[2]s",
			j.view.name(first(missing&^nodeSet(j.view.Self))), self, j.view.dir(), id)
	}
	if len(saved.files) == 0 {
		return fmt.Errorf("the Primary %s has no files %s/%d.*.blocks. --list-saved shows what a node has saved", self, j.view.dir(), id)
	}
	if saved.damage == nil && j.s.Saved.ID == id && saved.records < j.s.Saved.Blocks {
		return fmt.Errorf("the repair has overwritten %d blocks, and the files %s/%d.*.blocks on %s have only %d. Put intact copies of all its files there, if you have them",
			j.s.Saved.Blocks, j.view.dir(), id, self, saved.records)
	}
	return saved.damage
}

// savedBlocks are the blocks that one scrub has saved, as far as this node has their files.
type savedBlocks struct {
	files   []scrubbed.File
	nodes   uint32
	last    map[control.ScrubPosition]int // The number of each block's last record. The repair behind an earlier record was never written.
	records uint64
	damage  error
}

func indexSaved(dir string, id uint64) (saved savedBlocks, err error) {
	if saved.files, err = scrubbed.Files(dir); err != nil {
		return saved, err
	}
	saved.files = slices.DeleteFunc(saved.files, func(f scrubbed.File) bool { return f.Scrub != id })
	for _, f := range saved.files {
		saved.nodes |= nodeSet(f.Node)
	}
	saved.last = map[control.ScrubPosition]int{}
	saved.damage, err = saved.each(func(b scrubbed.Block, record int) error {
		saved.last[control.ScrubPosition{Volume: b.Volume, Offset: b.Offset}] = record
		saved.records++
		return nil
	})
	return saved, err
}

// each calls f for all records that can be read, and numbers them.
func (s savedBlocks) each(f func(b scrubbed.Block, record int) error) (damage, err error) {
	record := 0
	for _, file := range s.files {
		err := file.Read(func(b scrubbed.Block) error {
			record++
			return f(b, record)
		})
		if stored.IsRefused(err) {
			damage = err
		} else if err != nil {
			return damage, err
		}
	}
	return damage, nil
}

func (s savedBlocks) send(ctx context.Context, out chan<- scrubbed.Block) error {
	damage, err := s.each(func(b scrubbed.Block, record int) error {
		if s.last[control.ScrubPosition{Volume: b.Volume, Offset: b.Offset}] != record {
			return nil
		}
		select {
		case out <- b:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	if s.damage == nil { // Otherwise checkAllSaved reports it.
		err = cmp.Or(err, damage)
	}
	return err
}
