package folder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/backup/block"
)

// This file finds the blocks in which a backup differs from other data or from another backup, so that a restore can
// skip the rest. It reads only the stored hashes, and no blocks. A volume's checksum is the XOR of all its block
// hashes, and a chain is the list of qcow2 layers that make up the volume.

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
		var hashes []block.Hash
		err := r.withChain(ctx, volume, run, func(layers chain) (err error) {
			hashes, err = layers.hashesOf([]block.Run{run})
			return err
		})
		if err != nil {
			return nil, err
		}
		all = append(all, hashes...)
	}
	if block.Digest(all) == digest {
		return nil, nil
	}
	return all, nil
}

// verifiedRuns lists blocks whose tables and hashes are known to be intact, because those hashes add up to the
// difference between the checksums of two backups.
type verifiedRuns struct {
	layers chain
	runs   []block.Run // They ascend, and do not touch.
}

func (p verifiedRuns) covers(run block.Run) bool {
	i, _ := slices.BinarySearchFunc(p.runs, run.End(), func(r block.Run, end int64) int { return cmp.Compare(r.End(), end) })
	return i < len(p.runs) && p.runs[i].First <= run.First
}

// withVerifiedRuns calls do with the layers of a volume, if all the runs lie within its verified runs.
func (r *Reader) withVerifiedRuns(volume int, runs []block.Run, do func(chain) error) (isProven bool, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.verified[volume]
	if slices.ContainsFunc(runs, func(run block.Run) bool { return !p.covers(run) }) {
		return false, nil
	}
	return true, do(p.layers)
}

// DifferencesTo calls found, in ascending order, for each block of a volume that differs in the backup base, which
// counts as zeroes beyond its end. The cost is proportional to the layers between the two backups. The blocks are valid
// only if DifferencesTo succeeds, because its last step verifies them against the checksums of both backups.
func (r *Reader) DifferencesTo(ctx context.Context, volume int, base string, found func(block.Run) error) error {
	other, err := NewReader(r.dir, base)
	if err != nil {
		return err
	}
	defer other.Close()
	ours, theirs := r.backup.Volume(volume), other.backup.Volume(volume)
	if ours == nil || theirs == nil {
		return fmt.Errorf("the backups %s and %s do not both have volume %d", base, r.backup.Name(), volume)
	}
	var chains [2]chain
	err = retryWhileChanging(r.dir, func(*catalog) (err error) {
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
	defer chains[1].close()

	proven, sum := verifiedRuns{layers: chains[0]}, ours.Checksum
	err = eachDifference(ctx, chains[0], chains[1], func(number int64, a, b block.Hash) error {
		sum.Toggle(a, b)
		if number >= block.Count(ours.Size) {
			return nil
		}
		run := block.Run{First: number, Count: 1}
		if len(proven.runs) <= block.MostListed {
			proven.runs = block.Append(proven.runs, run)
		}
		return found(run)
	})
	if err == nil && sum != theirs.Checksum {
		err = damaged("volume %d: the layers between %s and %s do not have the blocks that were stored", volume, r.backup.Name(), other.backup.Name())
	}
	if err != nil {
		proven.layers.close()
		return r.unlessRemoved(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verified[volume].layers.close()
	r.verified[volume] = proven
	return nil
}

// eachDifference calls found, in ascending order, for each block that has another hash in b than in a.
func eachDifference(ctx context.Context, a, b chain, found func(number int64, inA, inB block.Hash) error) error {
	var runs []block.Run
	blocks := int64(0)
	compare := func() error {
		inA, errA := a.hashesOf(runs)
		inB, errB := b.hashesOf(runs)
		err := errors.Join(context.Cause(ctx), errA, errB)
		for _, run := range runs {
			for number := run.First; number < run.End() && err == nil; number, inA, inB = number+1, inA[1:], inB[1:] {
				if inA[0] != inB[0] {
					err = found(number, inA[0], inB[0])
				}
			}
		}
		runs, blocks = runs[:0], 0
		return err
	}
	err := apart(a, b).walk(0, block.MaxVolume/block.Size, func(p piece) error {
		runs, blocks = append(runs, block.Run{First: p.First, Count: p.Count}), blocks+p.Count
		if blocks < maxPrefetch {
			return nil
		}
		return compare()
	})
	if err != nil {
		return err
	}
	return compare()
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
