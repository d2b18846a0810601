package folder

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
)

// This file reads chosen ranges of a backup, for a restore of only the differing blocks and for "urbdadm view --from".
// A run is a range of consecutive blocks, and a chain is the list of qcow2 layers that make up a volume.

var rangeBuffers = sync.Pool{New: func() any { return new([block.PerBatch * block.Size]byte) }}

// ReadRuns is like Read for the blocks of some runs, which ascend and do not overlap. If take is nil, the blocks are
// only verified.
//
// Each block is verified against its stored hash. That alone would miss a block that a layer has lost together with its
// hash, which would read as zeroes or as older data. So the first call for a volume also verifies all stored hashes
// against the backup's checksum, which reads 1/128 of the volume's size. That is skipped for the blocks that
// DifferencesTo, the comparison of two backups, has returned, because it has verified their hashes already.
func (r *Reader) ReadRuns(ctx context.Context, volume int, runs []block.Run, take func(*block.Batch) error) error {
	if len(runs) == 0 || len(runs) > model.MaxRuns {
		return fmt.Errorf("%d runs of blocks cannot be read at once", len(runs))
	}
	for i, run := range runs {
		if run.Count <= 0 || run.Count > block.MaxVolume/block.Size || i > 0 && (run.First < runs[i-1].End() || run.First > block.MaxVolume/block.Size) {
			return errors.New("the runs of blocks are out of order")
		}
	}
	buffer := rangeBuffers.Get().(*[block.PerBatch * block.Size]byte)
	defer rangeBuffers.Put(buffer)
	g := &gatherer{hashQueue: hashQueue{room: buffer[:]}, take: func(b *block.Batch) error {
		if take == nil {
			return ctx.Err()
		}
		return errors.Join(take(b), ctx.Err())
	}}
	read := func(layers chain) error { return g.read(layers, runs) }
	// The short path is for runs that DifferencesTo has verified (isProven). The long path verifies the whole chain
	// first. It also serves as the retry if a concurrent merge of layers may have made the short path fail.
	if isProven, err := r.withVerifiedRuns(volume, runs, read); isProven && !mayBeMerged(err) {
		return r.unlessRemoved(err)
	}
	return r.withChain(ctx, volume, block.Run{First: runs[0].First, Count: runs[len(runs)-1].End() - runs[0].First}, read)
}

// Extent returns the leading part of a run that is of one kind: a hole, which reads as zeroes, or blocks that may have
// data. Short holes count as data, because a round trip for each would cost more than sending their zeroes.
func (r *Reader) Extent(ctx context.Context, volume int, run block.Run) (part block.Run, err error) {
	const shortestHole = block.PerBatch
	errFound := errors.New("the extent has ended")
	err = r.withChain(ctx, volume, run, func(layers chain) error {
		part = block.Run{First: run.First, Count: run.Count, IsZero: true}
		return layers.walk(run.First, run.End(), func(p piece) error {
			switch {
			case p.IsZero:
			case part.IsZero && p.First > run.First:
				part.Count = p.First - run.First
				return errFound
			case !part.IsZero && p.First-part.End() >= shortestHole:
				return errFound
			default:
				part.Count, part.IsZero = p.End()-run.First, false
			}
			return nil
		})
	})
	if errors.Is(err, errFound) {
		return part, nil
	}
	return part, err
}

// withChain checks that run lies within a volume, and calls do with that volume's layers. If a concurrent merge may
// have made do fail, it reopens the layers and calls do once more.
func (r *Reader) withChain(ctx context.Context, volume int, run block.Run, do func(chain) error) error {
	v := r.backup.Volume(volume)
	if v == nil || run.First < 0 || run.Count <= 0 || run.Count > block.Count(v.Size)-run.First {
		return fmt.Errorf("the backup %s has no such blocks of volume %d", r.backup.Name(), volume)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	try := func() error {
		layers, err := r.checkedChain(ctx, v)
		if err != nil {
			return err
		}
		return do(layers)
	}
	err := try()
	if mayBeMerged(err) {
		r.chains[volume].close()
		delete(r.chains, volume)
		err = try()
	}
	if errors.Is(err, model.ErrDamaged) {
		err = fmt.Errorf("%s, volume %d: %w", r.backup.Name(), volume, err)
	}
	return r.unlessRemoved(err)
}

// checkedChain returns the layers of a volume, which stay open until Close.
func (r *Reader) checkedChain(ctx context.Context, v *model.Volume) (layers chain, err error) {
	if layers, isOpen := r.chains[v.Number]; isOpen {
		return layers, nil
	}
	err = retryWhileChanging(r.dir, func(*catalog) (err error) {
		layers, err = openChain(r.dir, v.Layer)
		return err
	})
	if err != nil {
		return nil, err
	}
	var sum block.Hash
	var hashes [block.PerBatch]block.Hash
	err = layers.walkPrefetching([]block.Run{{Count: block.Count(v.Size)}}, onlyHashes, func(p piece) error {
		if p.IsZero {
			return nil
		}
		err := p.layer.readHashes(hashes[:p.Count], p.at)
		sum.Toggle(hashes[:p.Count]...)
		return errors.Join(err, ctx.Err())
	})
	if err == nil && sum != v.Checksum {
		err = damaged("the blocks are not those that were stored")
	}
	if err != nil {
		layers.close()
		return nil, err
	}
	r.chains[v.Number] = layers
	return layers, nil
}
