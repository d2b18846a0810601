package folder

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

// This file reads a volume of a backup from its chain of layers. A layer is a qcow2 image with the blocks that differ
// from its parent, and the highest layer that has a block wins. walk resolves the chain into pieces, each of which can
// be read from one file in one call.

// longestChain limits a chain, so that images whose backing files form a cycle cannot make a reader loop.
const longestChain = 2 * model.MaxBackups

// A chain is the layers of one volume of a backup, from the top to the base.
type chain []*layerFiles

func openChain(dir *confined.Dir, top string) (c chain, _ error) {
	for name := top; name != ""; name = c[len(c)-1].Parent {
		l, err := readLayer(dir, name)
		if err == nil {
			c = append(c, l)
		}
		if err == nil && (len(c) > longestChain || !c[max(len(c)-2, 0):].fits()) {
			err = damaged("%s does not fit the layers above it", imagePath(name))
		}
		if err != nil {
			c.close()
			return nil, err
		}
	}
	return c, nil
}

// fits reports whether no layer is smaller than its parent. QEMU would not see the parent's blocks beyond the end of a
// smaller layer.
func (c chain) fits() bool {
	return slices.IsSortedFunc(c, func(a, b *layerFiles) int { return cmp.Compare(b.image.Size, a.image.Size) })
}

func (c chain) close() {
	for _, l := range c {
		l.close()
	}
}

// blocks returns the size of the chain. A layer never shrinks, and has zeroes behind the end of a volume that has shrunk.
func (c chain) blocks() int64 {
	if len(c) == 0 {
		return 0
	}
	return c[0].image.Size / block.Size
}

// A piece is at most block.PerBatch blocks that follow each other both in the volume and in the file of one layer.
type piece struct {
	block.Run
	layer *layerFiles
	at    int64 // It is the offset in the file, unless the blocks are zeroes.
}

// goesOnWith reports whether next can be appended to p.
func (p *piece) goesOnWith(next piece) bool {
	return p.layer == next.layer && p.End() == next.First && p.IsZero == next.IsZero && p.Count+next.Count <= block.PerBatch &&
		(p.IsZero || p.at+p.Count*block.Size == next.at)
}

// walk calls do, in ascending order, for the blocks between from and to that any layer has. All others are zeroes.
func (c chain) walk(from, to int64, do func(piece) error) error {
	var pending piece
	var pieces [qcow2.ClusterBlocks]piece
	for to = min(to, c.blocks()); from < to; {
		used, err := c.skip(from / qcow2.ClusterBlocks)
		if err != nil {
			return err
		}
		if used*qcow2.ClusterBlocks > from {
			from = used * qcow2.ClusterBlocks
			continue
		}
		cluster, wanted, next := inCluster(from, to)
		starts, err := c.resolve(cluster, wanted, &pieces)
		if err != nil {
			return err
		}
		for ; starts != 0; starts &= starts - 1 {
			p := pieces[bits.TrailingZeros32(starts)]
			if pending.goesOnWith(p) {
				pending.Count += p.Count
				continue
			}
			if pending.Count > 0 {
				if err := do(pending); err != nil {
					return err
				}
			}
			pending = p
		}
		from = next
	}
	if pending.Count == 0 {
		return nil
	}
	return do(pending)
}

// skip returns the first cluster, from the given one on, that some layer may have.
func (c chain) skip(cluster int64) (int64, error) {
	first := int64(block.MaxVolume / qcow2.ClusterSize)
	for _, l := range c {
		used, err := l.image.Skip(cluster)
		if err != nil || used == cluster {
			return used, l.explain(err)
		}
		first = min(first, used)
	}
	return first, nil
}

// resolve finds the highest layer for each wanted block of a cluster. It stores each piece under its first block, and returns
// the mask of those blocks.
func (c chain) resolve(cluster int64, wanted uint32, pieces *[qcow2.ClusterBlocks]piece) (starts uint32, _ error) {
	for _, l := range c {
		e, err := l.image.Entry(cluster)
		if err != nil {
			return 0, l.explain(err)
		}
		for kind, mask := range [...]uint32{e.Data & wanted, e.Zero & wanted} {
			for mask != 0 {
				first := bits.TrailingZeros32(mask)
				count := bits.TrailingZeros32(^(mask >> first))
				run := block.Run{First: cluster*qcow2.ClusterBlocks + int64(first), Count: int64(count), IsZero: kind == 1}
				pieces[first] = piece{run, l, e.At + int64(first)*block.Size}
				starts |= 1 << first
				mask &^= uint32(uint64(1)<<(first+count) - 1)
			}
		}
		wanted &^= e.Data | e.Zero
		if wanted == 0 {
			break
		}
	}
	return starts, nil
}

// read reads the data and the stored hashes of the piece.
func (p *piece) read(data []byte, hashes []block.Hash) error {
	if _, err := p.layer.data.ReadAt(data, p.at); err != nil {
		return p.layer.explain(err)
	}
	return p.layer.readHashes(hashes, p.at)
}

// mismatch returns the error for a block of the piece that does not match its hash.
func (p *piece) mismatch(number int64) error {
	return damaged("the block at byte %d, which is in %s, does not match its hash", number*block.Size, imagePath(p.layer.Name))
}
