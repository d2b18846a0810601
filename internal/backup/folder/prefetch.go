package folder

import (
	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

// This file prefetches scattered pieces. The kernel reads ahead only for sequential reads, so without it each piece
// would wait for the disk on its own.

// needs says what is going to be read of each piece.
type needs bool

const (
	onlyHashes    needs = false
	dataAndHashes needs = true
)

// maxPrefetch is the number of pieces that are prefetched before the first of them is read.
const maxPrefetch = 512

// walkPrefetching is like walk for the blocks of ascending runs, but prefetches the pieces. It skips runs of zeroes.
func (c chain) walkPrefetching(runs []block.Run, what needs, do func(piece) error) error {
	var asked []piece
	blocks := int64(0)
	flush := func() error {
		prefetch(asked, what)
		for _, p := range asked {
			if err := do(p); err != nil {
				return err
			}
		}
		asked, blocks = asked[:0], 0
		return nil
	}
	note := func(p piece) error {
		asked, blocks = append(asked, p), blocks+p.Count
		if len(asked) < maxPrefetch && blocks < 8*maxPrefetch {
			return nil
		}
		return flush()
	}
	for _, run := range runs {
		if run.IsZero {
			continue
		}
		if err := c.walk(run.First, run.End(), note); err != nil {
			return err
		}
	}
	return flush()
}

// prefetch asks the kernel to read the short pieces. For long ones the kernel's own readahead does better.
func prefetch(pieces []piece, what needs) {
	const page = 4096
	var lastLayer *layerFiles
	var lastPage int64
	for _, p := range pieces {
		if p.IsZero || p.Count > qcow2.ClusterBlocks {
			continue
		}
		if at := hashOffset(p.at); p.layer != lastLayer || at/page != lastPage {
			p.layer.hashes.Prefetch(at, p.Count*block.HashSize)
			lastLayer, lastPage = p.layer, at/page
		}
		if what == dataAndHashes {
			p.layer.data.Prefetch(p.at, p.Count*block.Size)
		}
	}
}

// hashesOf returns the stored hashes of the blocks of some runs, which ascend. Runs of zeroes are left out.
func (c chain) hashesOf(runs []block.Run) ([]block.Hash, error) {
	all := make([]block.Hash, block.WithData(runs))
	left, rest := runs, all
	err := c.walkPrefetching(runs, onlyHashes, func(p piece) error {
		for ; left[0].End() <= p.First; left = left[1:] {
			rest = rest[block.WithData(left[:1]):]
		}
		if p.IsZero {
			return nil
		}
		return p.layer.readHashes(rest[p.First-left[0].First:][:p.Count], p.at)
	})
	return all, err
}
