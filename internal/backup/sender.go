package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// This file sends the changed blocks of a view, the temporary snapshot of the resource, to a backup folder. Blocks go
// in batches: each batch is read and hashed, its hashes are compared with the folder's, and only the blocks that differ
// are sent. A disputed block is one in which a scrub has found the nodes' disks to differ.

// window is the number of batches that are read and compared at a time. It bounds the memory, and what one round trip to the
// folder can compare.
const window = 16

// A sender sends volumes to a folder. Each batch is read, hashed and compared in a goroutine of its own, and the
// batches are stored in order.
type sender struct {
	w           blockWriter
	from        view.Source
	progress    model.Progress
	done, total int64 // In bytes. done counts only the finished volumes.
	read        int64 // These bytes have been read from the view.
	spare       []*job
	stored      int64 // From this block on, the folder has only zeroes for the current volume.
}

// A job is one batch in flight.
type job struct {
	wanted []block.Run // The blocks to compare. The runs of zeroes are holes.
	buffer []byte
	batch  block.Batch // These blocks differ from the folder's.
	ended  chan error
}

func (s *sender) newJob(wanted []block.Run) *job {
	j := &job{}
	if last := len(s.spare) - 1; last >= 0 {
		j, s.spare = s.spare[last], s.spare[:last]
	} else {
		j.buffer, j.ended = view.Buffer(block.PerBatch*block.Size), make(chan error, 1)
	}
	j.wanted = wanted
	return j
}

func (s *sender) sendVolume(ctx context.Context, v view.Volume) (err error) {
	stored, err := s.w.BeginVolume()
	if err != nil {
		return err
	}
	s.stored = stored
	changes, _ := v.Changes()
	var queue []*job
	defer func() {
		for _, j := range queue {
			// No read may outlast the view. A repair breaks the view, so other reads may have failed before the one
			// that reports the repair.
			if other := <-j.ended; errors.Is(other, view.ErrRepaired) && errors.Is(err, view.ErrBroken) {
				err = other
			}
		}
	}()
	putUntil := func(length int) (err error) {
		for err == nil && len(queue) > length {
			j := queue[0]
			queue = queue[1:]
			if err = s.put(v, j); err == nil {
				err = context.Cause(ctx)
			}
		}
		return err
	}
	for wanted, err := range batches(v, changes, s.from.Info().Disputed[v.Number()]) {
		if err == nil {
			err = putUntil(window - 1)
		}
		if err != nil {
			return err
		}
		j := s.newJob(wanted)
		queue = append(queue, j)
		go func() { j.ended <- j.prepare(s.from, v, s.w, stored) }()
	}
	err = putUntil(0)
	s.done += v.Size()
	return err
}

// put waits for a job, and stores its differing blocks.
func (s *sender) put(v view.Volume, j *job) error {
	if err := <-j.ended; err != nil {
		return err
	}
	end := min(j.wanted[len(j.wanted)-1].End()*block.Size, v.Size())
	v.Release(end)
	s.read += int64(block.WithData(j.wanted)) * block.Size
	s.progress(s.done+end, s.total)
	s.spare = append(s.spare, j)
	if len(j.batch.Runs) == 0 {
		return s.w.Alive()
	}
	if err := s.checkUndisputed(v, j.batch.Runs); err != nil {
		return err
	}
	return s.w.Put(&j.batch)
}

// checkUndisputed refuses to replace a stored block with one on which the disks disagree. The folder acts as a third
// vote: a node whose copy matches the stored block may go on.
func (s *sender) checkUndisputed(v view.Volume, changed []block.Run) error {
	for _, d := range s.from.Info().Disputed[v.Number()] {
		for _, r := range changed {
			if from := max(r.First*block.Size, d.Offset); from < min(min(r.End(), s.stored)*block.Size, d.End()) {
				return fmt.Errorf("%w: a scrub has found that the disks differ at offset %d of volume %d, and this one also differs from the folder. "+
					"Use another node, or choose a copy with 'urbdadm scrub --keep NODE'", ErrNotFit, from, v.Number())
			}
		}
	}
	return nil
}

// batches cuts the changes of a volume into lists of at most block.PerBatch blocks. A hole counts as one block.
func batches(v view.Volume, changes iter.Seq[view.Range], disputed []view.Range) iter.Seq2[[]block.Run, error] {
	return func(yield func([]block.Run, error) bool) {
		var runs []block.Run
		room := int64(block.PerBatch)
		for r := range changes {
			for next, end := r.Offset/block.Size, block.Count(r.End()); next < end; {
				extent, err := extentAt(v, next, end)
				if err != nil {
					yield(nil, fmt.Errorf("look for holes in volume %d: %w", v.Number(), err))
					return
				}
				for extent = splitAtDisputed(extent, disputed); next < extent.End(); {
					part, cost := block.Run{First: next, Count: extent.End() - next, IsZero: extent.IsZero}, int64(1)
					if !part.IsZero {
						part.Count = min(part.Count, room)
						cost = part.Count
					}
					runs, room, next = append(runs, part), room-cost, part.End()
					if room > 0 {
						continue
					}
					if !yield(runs, nil) {
						return
					}
					runs, room = nil, block.PerBatch
				}
			}
		}
		if len(runs) > 0 {
			yield(runs, nil)
		}
	}
}

// extentAt returns the blocks from first on, and before end, that are all a hole or all to be read.
func extentAt(v view.Volume, first, end int64) (block.Run, error) {
	const (
		worthAsking = 16      // Shorter ranges are read without a search for holes.
		longest     = 1 << 30 // The longest range, in bytes, that one search for holes covers.
	)
	if end-first < worthAsking {
		return block.Run{First: first, Count: end - first}, nil
	}
	length, isHole, err := v.Extent(first*block.Size, min(min(end*block.Size, v.Size())-first*block.Size, longest))
	if isHole && length >= block.Size {
		return block.Run{First: first, Count: length / block.Size, IsZero: true}, err
	}
	return block.Run{First: first, Count: max(block.Count(length), 1)}, err
}

// splitAtDisputed cuts a hole at a disputed block, so that this block is read. A hole is not compared with the folder,
// so it would count as a difference.
func splitAtDisputed(extent block.Run, disputed []view.Range) block.Run {
	for _, d := range disputed {
		switch first, end := d.Offset/block.Size, block.Count(d.End()); {
		case !extent.IsZero || end <= extent.First || first >= extent.End():
		case first > extent.First:
			extent.Count = first - extent.First
		default:
			return block.Run{First: extent.First, Count: min(end, extent.End()) - extent.First}
		}
	}
	return extent
}

// prepare reads the wanted blocks, and makes a batch of those that differ. stored is as in sender.
func (j *job) prepare(from view.Source, v view.Volume, w blockWriter, stored int64) error {
	b := &j.batch
	b.Runs, b.Data = j.wanted, j.buffer[:block.WithData(j.wanted)*block.Size]
	var ranges []view.Range
	length := int64(0)
	for _, r := range j.wanted {
		if !r.IsZero {
			inVolume := min(r.Count*block.Size, v.Size()-r.First*block.Size)
			ranges, length = append(ranges, view.Range{Offset: r.First * block.Size, Length: inVolume}), length+inVolume
		}
	}
	if err := from.Gather(v.Number(), b.Data[:length], ranges); err != nil {
		return fmt.Errorf("read volume %d from byte %d on: %w", v.Number(), ranges[0].Offset, err)
	}
	clear(b.Data[length:]) // The volume may end within its last block.
	b.Hash()
	theirs := make([]block.Hash, len(b.Hashes))
	if len(b.Hashes) > 0 && j.wanted[0].First < stored {
		var err error
		if theirs, err = w.Compare(j.wanted, block.Digest(b.Hashes)); err != nil {
			return err
		} else if theirs == nil {
			theirs = b.Hashes
		}
	}
	keepDifferences(b, theirs)
	return nil
}

// keepDifferences removes the blocks from b whose hashes equal theirs, and turns blocks of zeroes into runs without
// data.
func keepDifferences(b *block.Batch, theirs []block.Hash) {
	var runs []block.Run
	from, to := 0, 0
	for _, r := range b.Runs {
		if r.IsZero {
			runs = block.Append(runs, r)
			continue
		}
		for number := r.First; number < r.End(); number, from = number+1, from+1 {
			hash := b.Hashes[from]
			if hash == theirs[from] {
				continue
			}
			isZero := hash == block.Hash{}
			runs = block.Append(runs, block.Run{First: number, Count: 1, IsZero: isZero})
			if isZero {
				continue
			}
			if to != from {
				b.Hashes[to] = hash
				copy(b.Data[to*block.Size:], b.Data[from*block.Size:][:block.Size])
			}
			to++
		}
	}
	b.Runs, b.Data, b.Hashes = runs, b.Data[:to*block.Size], b.Hashes[:to]
}
