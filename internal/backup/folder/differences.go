package folder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/backup/block"
)

// This file finds the blocks in which a state differs from other data, and reads no block for that.

// HashesOf returns the hashes that a volume has for the blocks of runs, or nil if digest is their block.Digest. It may be called
// from several goroutines, and beside Extent.
func (r *Reader) HashesOf(ctx context.Context, volume int, runs []block.Run, digest block.Hash) ([]block.Hash, error) {
	if err := block.CheckRuns(runs, 0, block.MaxVolume/block.Size); err != nil {
		return nil, err
	}
	var all []block.Hash
	for _, run := range runs {
		if run.IsZero {
			continue
		}
		hashes := make([]block.Hash, run.Count)
		if err := r.withChain(ctx, volume, run, func(layers chain) error { return layers.hashes(run.First, hashes) }); err != nil {
			return nil, err
		}
		all = append(all, hashes...)
	}
	if block.Digest(all) == digest {
		return nil, nil
	}
	return all, nil
}

// hashes fills in the stored hashes of the blocks from first on.
func (c chain) hashes(first int64, hashes []block.Hash) error {
	clear(hashes)
	return c.walk(first, first+int64(len(hashes)), func(p piece) error {
		if p.IsZero {
			return nil
		}
		return p.layer.readHashes(hashes[p.First-first:][:p.Count], p.at)
	})
}

// DifferencesTo calls found, in ascending order, for the blocks of a volume that differ in the state base. It costs what the
// layers between the two states hold. Its findings count only if it succeeds, because it ends by holding them against the sums
// of both states.
func (r *Reader) DifferencesTo(ctx context.Context, volume int, base string, found func(block.Run) error) error {
	other, err := NewReader(r.dir, base)
	if err != nil {
		return err
	}
	defer other.Close()
	ours, theirs := r.state.Volume(volume), other.state.Volume(volume)
	if ours == nil || theirs == nil || theirs.Size < ours.Size {
		return fmt.Errorf("the state %s lacks a part of volume %d of %s", base, volume, r.state.Name())
	}
	var chains [2]chain
	err = whileUnsettled(r.dir, func(*catalog) (err error) {
		if chains[0], err = openChain(r.dir, ours.Layer); err != nil {
			return err
		}
		if chains[1], err = openChain(r.dir, theirs.Layer); err != nil {
			chains[0].close()
		}
		return err
	})
	if err != nil {
		return err
	}
	defer chains[0].close()
	defer chains[1].close()

	sum, end := ours.Sum, block.Count(ours.Size)
	var hashes [2][block.PerBatch]block.Hash
	err = apart(chains[0], chains[1]).walk(0, block.MaxVolume/block.Size, func(p piece) error {
		err := errors.Join(context.Cause(ctx), chains[0].hashes(p.First, hashes[0][:p.Count]), chains[1].hashes(p.First, hashes[1][:p.Count]))
		for i := int64(0); i < p.Count && err == nil; i++ {
			if sum.Toggle(hashes[0][i], hashes[1][i]); hashes[0][i] != hashes[1][i] && p.First+i < end {
				err = found(block.Run{First: p.First + i, Count: 1})
			}
		}
		return err
	})
	if err == nil && sum != theirs.Sum {
		err = damaged("volume %d: the layers between %s and %s do not have the blocks that were stored", volume, r.state.Name(), other.state.Name())
	}
	return r.unlessRemoved(err)
}

// apart returns the layers that only one of two chains has. The largest is first, so that a walk covers all of them.
func apart(a, b chain) (only chain) {
	lacks := func(c chain, l *layerFiles) bool {
		return !slices.ContainsFunc(c, func(other *layerFiles) bool { return other.Name == l.Name })
	}
	for _, l := range slices.Concat(a, b) {
		if lacks(a, l) || lacks(b, l) {
			only = append(only, l)
		}
	}
	slices.SortStableFunc(only, func(x, y *layerFiles) int { return cmp.Compare(y.image.Size, x.image.Size) })
	return only
}
