package folder

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

// This file frees the space of removed backups. A layer is a qcow2 image with the blocks that one backup has changed,
// and its child is the next backup's layer, which hides the blocks that it replaces. A layer that is no longer the top
// of any backup is merged with its child. That frees the hidden blocks and shortens the chain, but temporarily needs
// space for the child's other blocks. Without that space the hidden blocks are punched out, and the merge is postponed.
// So pruning never fails for lack of space.

// retryAfter is for how long a merge is put off.
const retryAfter = time.Hour

func (w *Writer) mergeUnused(progress model.Progress) error {
	c := w.catalog
	for {
		used := c.usedLayers()
		unused := find(c.Layers, func(l layer) bool {
			return !used[l.Name] && !l.IsBroken && !c.childOf(l.Name).IsBroken && time.Since(l.Postponed).Abs() > retryAfter
		})
		if unused == nil {
			return nil
		}
		if err := w.merge(unused.Name, progress); err != nil {
			return err
		}
	}
}

func (w *Writer) merge(name string, progress model.Progress) error {
	c := w.catalog
	parent, child := c.layer(name), c.childOf(name)
	fits, err := w.hasRoomToMerge(parent, child)
	if err != nil && !isDamage(err) {
		return err
	}
	// Lower layers whose merges were postponed also hold blocks that the child hides.
	used := c.usedLayers()
	for _, l := range c.chainOf(name) {
		if used[l.Name] || err != nil {
			break
		} else if l != parent || !fits {
			if err := w.freeHidden(l, child); err != nil && !isDamage(err) {
				return err
			}
		}
	}
	if !fits {
		parent.Postponed = time.Now().UTC()
		return c.write(w.dir)
	}
	c.Merging = name
	if err := c.write(w.dir); err != nil {
		return err
	}
	return w.finishMerge(true, progress)
}

// hasRoomToMerge reports whether the file system has the space for a merge. It also verifies the two layers against the
// catalog.
func (w *Writer) hasRoomToMerge(parent, child *layer) (bool, error) {
	const spare = 64 << 10 // It is for tables, and for the catalog.
	from, err := readListed(w.dir, child)
	if err != nil {
		return false, err
	}
	defer from.close()
	to, err := readListed(w.dir, parent)
	if err != nil {
		return false, err
	}
	defer to.close()
	info, err := from.data.Stat()
	if err != nil {
		return false, err
	}
	room := w.dir.Room() - spare
	if info.Sys().(*syscall.Stat_t).Blocks*512 < room/2 {
		return true, nil
	}
	blocks := int64(0)
	err = chain{from}.walk(0, from.image.Size/block.Size, func(p piece) error {
		if p.IsZero {
			return nil
		}
		blocks += p.Count
		return chain{to}.walk(p.First, p.End(), func(there piece) error {
			if !there.IsZero && parent.Postponed.IsZero() {
				blocks -= there.Count
			}
			return w.Alive()
		})
	})
	return err == nil && blocks*(block.Size+2*block.HashSize) < room, err
}

// isUnmodified reports whether nobody has written to the layers since they were last known to be intact.
func (w *Writer) isUnmodified(layers ...*layer) bool {
	return !slices.ContainsFunc(layers, func(l *layer) bool {
		stamp, err := stampOf(w.dir, l)
		return err != nil || stamp != l.Stamp
	})
}

// freeHidden punches out of l the blocks that the layer above hides. No backup may lie between the two layers.
func (w *Writer) freeHidden(l, above *layer) error {
	if l.IsBroken {
		return nil
	}
	wasUnmodified := w.isUnmodified(l)
	from, err := readLayer(w.dir, above.Name)
	if err != nil {
		return err
	}
	defer from.close()
	to, err := editLayer(w.dir, *l)
	if err != nil {
		return err
	}
	defer to.close()
	err = chain{from}.walk(0, from.image.Size/block.Size, func(p piece) error {
		return chain{to}.walk(p.First, p.End(), func(hidden piece) error {
			if !hidden.IsZero {
				to.data.Free(hidden.at, hidden.Count*block.Size)
			}
			return w.Alive()
		})
	})
	to.data.Backdate()
	if err = errors.Join(err, to.data.Sync()); err == nil && wasUnmodified {
		l.Stamp, err = stampOf(w.dir, l)
	}
	return err
}

// finishMerge copies the blocks of a child into the layer c.Merging, and then replaces the child with that layer. The
// cost is proportional to the child, however large the layer is. The child hides every block that is written, so all
// backups stay intact, and an interrupted merge is simply repeated.
//
// isWatched is false for such a repetition. The layer's stamp, its files' sizes and times, then cannot tell our writes
// from those of somebody else.
func (w *Writer) finishMerge(isWatched bool, progress model.Progress) error {
	c := w.catalog
	parent, child := *c.layer(c.Merging), c.childOf(c.Merging)
	isWatched = isWatched && w.isUnmodified(&parent, child)
	if isRenamed := w.dir.Lacks(imagePath(parent.Name)); !isRenamed {
		if err := w.copyDown(child.Name, parent, progress); confined.IsFull(err) || isDamage(err) {
			return w.abandonMerge(isWatched)
		} else if err != nil {
			return err
		}
		if err := w.dir.Rename(imagePath(parent.Name), imagePath(child.Name)); err != nil {
			return err
		}
		if err := w.dir.Sync(layersDir); err != nil {
			return err
		}
	}
	spare := hashesPath(child.Hashes)
	*child = layer{Name: child.Name, Parent: parent.Parent, Hashes: parent.Hashes}
	if info, err := w.dir.Stat(imagePath(child.Name)); err == nil {
		child.Length = info.Size()
	} else if !isGone(err) { // Verify finds that.
		return err
	}
	if isWatched {
		child.Stamp, _ = stampOf(w.dir, child) // Without one the next backup reads the layer.
	}
	c.dropLayer(parent.Name)
	c.Merging = ""
	if err := c.write(w.dir); err != nil {
		return err
	}
	return w.dir.Remove(spare)
}

// abandonMerge gives back the room that a merge has taken, and puts the merge off.
func (w *Writer) abandonMerge(isWatched bool) error {
	c := w.catalog
	parent, child := c.layer(c.Merging), c.childOf(c.Merging)
	err := withReserve(w.dir, func() error { return w.undoCopy(child.Name, parent) })
	if err == nil {
		err = w.freeHidden(parent, child)
	}
	if isDamage(err) {
		parent.IsBroken = true
	} else if err != nil {
		return err
	} else if isWatched {
		parent.Stamp, _ = stampOf(w.dir, parent) // Without one the next backup reads the layer.
	}
	parent.Postponed, c.Merging = time.Now().UTC(), ""
	return c.write(w.dir)
}

func (w *Writer) undoCopy(child string, parent *layer) error {
	above, err := readHeader(w.dir, imagePath(child))
	if err != nil {
		return asDamage(imagePath(child), err)
	}
	to, err := editLayer(w.dir, *parent)
	if err != nil {
		return err
	}
	defer to.close()
	to.image.Grow(above.Size)
	if err := errors.Join(to.hashes.Truncate(hashOffset(parent.Length)), to.explain(to.image.Undo())); err != nil {
		return err
	}
	err = to.sync()
	parent.Length = to.Length
	return err
}

// copyDown copies the child's blocks into parent. It copies the stored hashes too, so that a corrupt block is still
// detected afterwards.
func (w *Writer) copyDown(child string, parent layer, progress model.Progress) error {
	from, err := readLayer(w.dir, child)
	if err != nil {
		return err
	}
	defer from.close()
	to, err := editLayer(w.dir, parent)
	if err != nil {
		return err
	}
	defer to.close()
	to.image.Grow(from.image.Size)
	data, hashes := make([]byte, block.PerBatch*block.Size), make([]block.Hash, block.PerBatch)
	err = chain{from}.walk(0, from.image.Size/block.Size, func(p piece) error {
		progress(p.First*block.Size, from.image.Size)
		if p.IsZero {
			return to.zero(p.First, p.End())
		}
		data, hashes := data[:p.Count*block.Size], hashes[:p.Count]
		if err := p.read(data, hashes); err != nil {
			return err
		}
		return to.write(p.First, data, hashes)
	})
	if err != nil {
		return err
	}
	return to.sync()
}
