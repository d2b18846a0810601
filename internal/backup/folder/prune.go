package folder

import (
	"errors"
	"slices"

	"github.com/urbd/urbd/internal/backup/block"
)

// recover brings the folder in line with its catalog.
func (w *Writer) recover() error {
	c := w.catalog
	if w.dir.Lacks(layersDir) {
		if err := w.dir.Mkdir(layersDir); err != nil {
			return err
		}
	}
	// A Writer that was killed may have left names that are visible and not yet durable. We are about to rely on them.
	if err := errors.Join(w.dir.Sync(layersDir), w.dir.Sync(".")); err != nil {
		return err
	}
	if err := w.sweep(); err != nil {
		return err
	}
	if c.Merging != "" {
		if err := w.merge(false, func(_, _ int64) {}); err != nil {
			return err
		}
	}
	newest := c.newest()
	if newest == nil {
		return nil
	}
	if w.dir.Lacks(newest.Name()) {
		if err := publish(w.dir, newest); err != nil {
			return err
		}
	}
	// An administrator has removed these states. The next pruning frees their room.
	c.States = slices.DeleteFunc(c.States, func(s State) bool { return w.dir.Lacks(s.Name()) })
	return nil
}

// sweep removes the states and layers that the catalog does not list. The states go first, because they need the layers.
func (w *Writer) sweep() error {
	isListed := map[string]bool{}
	for _, s := range w.catalog.States {
		isListed[s.Name()] = true
	}
	for _, l := range w.catalog.Layers {
		isListed[imagePath(l.Name)], isListed[hashesPath(l.Hashes)] = true, true
	}
	names, err := w.dir.List(".")
	if err != nil {
		return err
	}
	for _, name := range names {
		if stateName.MatchString(name) && !isListed[name] {
			if err := withdraw(w.dir, name); err != nil {
				return err
			}
		}
	}
	if names, err = w.dir.List(layersDir); err != nil {
		return err
	}
	for _, name := range names {
		if path := layersDir + "/" + name; !isListed[path] {
			if err := w.dir.Remove(path); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *Writer) prune(progress Progress) error {
	if err := w.dropStates(); err != nil {
		return err
	}
	c := w.catalog
	for {
		used := c.usedLayers()
		unused := find(c.Layers, func(l layer) bool { return !used[l.Name] })
		if unused == nil {
			return nil
		}
		c.Merging = unused.Name
		if err := c.write(w.dir); err != nil {
			return err
		}
		if err := w.merge(true, progress); err != nil {
			return err
		}
	}
}

// dropStates removes the states that are not kept, and the layers that no state reads any more. A state stays while a program
// has it open, and if somebody has written to it.
func (w *Writer) dropStates() error {
	c := w.catalog
	kept := c.Keep.kept(c.States)
	var staying []State
	for _, s := range c.States {
		if !kept[s.Number] {
			heads, err := lockHeads(w.dir, &s, true)
			if err == nil {
				defer heads.close()
				continue
			}
			if !errors.Is(err, errInUse) && !errors.Is(err, ErrDamaged) {
				return err
			}
		}
		staying = append(staying, s)
	}
	states, layers := len(c.States), len(c.Layers)
	c.States = staying
	isRead := c.usedLayers()
	for _, l := range slices.Backward(c.Layers) {
		isRead[l.Parent] = isRead[l.Parent] || isRead[l.Name]
	}
	c.Layers = slices.DeleteFunc(c.Layers, func(l layer) bool { return !isRead[l.Name] })
	if len(c.States) == states && len(c.Layers) == layers {
		return nil
	}
	if err := c.write(w.dir); err != nil {
		return err
	}
	return w.sweep()
}

// merge copies the blocks of a child into the layer c.Merging, which is the top of no state, and then puts that layer in the
// child's place. It costs what the child holds, however large the layer is. The child hides every block that is written, so all
// states stay whole, and an interrupted merge is just repeated.
//
// isWatched is false in that case: the layer's stamp then cannot tell our writes from those of somebody else.
func (w *Writer) merge(isWatched bool, progress Progress) error {
	c := w.catalog
	parent, child := *c.layer(c.Merging), c.childOf(c.Merging)
	for _, l := range []*layer{&parent, child} {
		stamp, err := stampOf(w.dir, l)
		isWatched = isWatched && err == nil && stamp == l.Stamp
	}
	if isRenamed := w.dir.Lacks(imagePath(parent.Name)); !isRenamed {
		if err := w.copyDown(child.Name, parent, progress); err != nil {
			return err
		}
		if err := w.dir.Rename(imagePath(parent.Name), imagePath(child.Name)); err != nil {
			return err
		}
		if err := w.dir.Sync(layersDir); err != nil {
			return err
		}
	}
	info, err := w.dir.Stat(imagePath(child.Name))
	if err != nil {
		return asDamage(imagePath(child.Name), err)
	}
	spare := hashesPath(child.Hashes)
	*child = layer{Name: child.Name, Parent: parent.Parent, Hashes: parent.Hashes, Length: info.Size()}
	if isWatched {
		if child.Stamp, err = stampOf(w.dir, child); err != nil {
			return err
		}
	}
	c.dropLayer(parent.Name)
	c.Merging = ""
	if err := c.write(w.dir); err != nil {
		return err
	}
	return w.dir.Remove(spare)
}

// copyDown copies the hashes as they are stored, so a block that has rotted is still found afterwards.
func (w *Writer) copyDown(child string, parent layer, progress Progress) error {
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
