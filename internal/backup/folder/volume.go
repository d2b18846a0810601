package folder

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

// This file writes one volume of a new backup into layers, which are qcow2 images. A base layer has no parent, and an
// overlay has only the blocks that differ from the layers below. The volume's checksum is the XOR of all block hashes,
// so it is updated from the changed blocks alone.

// checkpointEvery limits how much work a kill or a power cut costs a first backup. Tests shorten it.
var checkpointEvery = 10 * time.Second

// A volumeWriter stores one volume of a new backup. It never overwrites a block that the catalog refers to.
//
// A first backup goes into a base layer, and any later one into an overlay. A resumed first backup has both: changes to
// the part that is already stored go into an overlay, and the rest is appended to the base. A second pass adds one more
// overlay, if anything has changed.
type volumeWriter struct {
	w *Writer
	*model.Volume

	old     chain // The layers that the folder had before. Their blocks below stored are valid.
	stored  int64
	corrupt map[int64]bool // These blocks of old have to be sent again.
	next    int64          // Blocks below this one have been put.

	overlay, base                 *layerFiles // Either may be nil.
	overlayChecksum, baseChecksum block.Hash  // The exclusive or of the two is the volume's sum.
	changed                       int64       // It is in blocks.
	checkpointed                  time.Time

	firstPass []*layerFiles // In a second pass: the layers that the first has written, the lowest first. They are closed.
}

func (w *Writer) openVolume(volume *model.Volume) (_ *volumeWriter, err error) {
	v := &volumeWriter{w: w, Volume: volume, checkpointed: time.Now()}
	defer func() {
		if err != nil {
			v.close()
		}
	}()
	size := (v.Size + qcow2.ClusterSize - 1) &^ (qcow2.ClusterSize - 1)
	begun := find(w.catalog.Unfinished, func(u unfinished) bool { return u.Volume == v.Number })
	before := w.catalog.newest().Volume(v.Number)
	switch found := w.findings[v.Number]; {
	case before != nil && found.broken == nil:
		v.old, err = openChain(w.dir, before.Layer)
		v.stored, v.overlayChecksum, v.corrupt = v.old.blocks(), before.Checksum, found.corrupt
	case begun != nil:
		if err = v.resume(*begun, size); errors.Is(err, model.ErrDamaged) {
			v.close()
			*v = volumeWriter{w: w, Volume: volume, checkpointed: v.checkpointed}
			v.base, err = v.newLayer("", size)
			return v, err
		}
	default:
		v.base, err = v.newLayer("", size)
		return v, err
	}
	if err == nil && len(v.old) >= longestChain {
		err = errors.New("the folder has had no room to merge its layers. Make room, and run 'urbdadm backup --prune'")
	}
	if err == nil {
		v.overlay, err = v.newLayer(v.old[0].Name, max(size, v.old[0].image.Size))
	}
	return v, err
}

// reopen returns the writer of a finished volume's second pass.
func (v *volumeWriter) reopen(volume *model.Volume) (_ *volumeWriter, err error) {
	next := &volumeWriter{w: v.w, Volume: volume, overlayChecksum: v.Checksum, changed: v.changed, firstPass: v.layers()}
	if next.old, err = openChain(v.w.dir, next.firstPass[len(next.firstPass)-1].Name); err != nil {
		return nil, err
	}
	next.stored = next.old.blocks()
	return next, nil
}

// layers returns those that the new backup adds, the lowest first.
func (v *volumeWriter) layers() []*layerFiles {
	return slices.DeleteFunc(append(slices.Clone(v.firstPass), v.base, v.overlay), func(l *layerFiles) bool { return l == nil })
}

// beforeChange is called before blocks are put into the overlay. In a second pass it creates the overlay, and keeps a
// block that both passes store from being counted twice.
func (v *volumeWriter) beforeChange(r block.Run) (err error) {
	if v.firstPass == nil {
		return nil
	}
	if v.overlay == nil {
		if v.overlay, err = v.newLayer(v.old[0].Name, v.old[0].image.Size); err != nil {
			return err
		}
	}
	return v.old[:len(v.firstPass)].walk(r.First, r.End(), func(p piece) error {
		v.changed -= p.Count
		return nil
	})
}

// resume continues an interrupted first backup from its checkpoint.
func (v *volumeWriter) resume(u unfinished, size int64) (err error) {
	if v.base, err = editLayer(v.w.dir, *v.w.catalog.layer(u.Layer)); err != nil {
		return err
	}
	v.base.image.Grow(size)
	if err := v.base.image.Cut(u.Blocks); err != nil {
		return v.base.explain(err)
	}
	// The clusters that were cut off will be allocated again, and must not show their old content after a power cut.
	if err := v.base.sync(); err != nil {
		return err
	}
	v.stored, v.baseChecksum = u.Blocks, u.Checksum
	v.old, err = openChain(v.w.dir, u.Layer)
	return err
}

func (v *volumeWriter) newLayer(parent string, size int64) (*layerFiles, error) {
	v.w.catalog.LastLayer++
	return createLayer(v.w.dir, fmt.Sprintf("%d-%d", v.w.catalog.LastLayer, v.Number), parent, size)
}

func (v *volumeWriter) close() {
	v.old.close()
	v.overlay.close()
	v.base.close()
	v.old = nil
}

// walkStored calls do for the blocks between from and to for which the folder had data, with their hashes.
func (v *volumeWriter) walkStored(from, to int64, do func(block.Run, []block.Hash) error) error {
	return v.old.walk(from, min(to, v.stored), func(p piece) error {
		if p.IsZero {
			return nil
		}
		hashes := make([]block.Hash, p.Count)
		if err := p.layer.readHashes(hashes, p.at); err != nil {
			return err
		}
		return do(p.Run, hashes)
	})
}

func (v *volumeWriter) storedHashes(runs []block.Run) ([]block.Hash, error) {
	if err := block.CheckRuns(runs, 0, block.Count(v.Size)); err != nil {
		return nil, err
	}
	all, err := v.old.hashesOf(runs)
	if err != nil {
		return nil, err
	}
	rest := all
	for _, r := range runs {
		if r.IsZero {
			continue
		}
		clear(rest[min(max(v.stored-r.First, 0), r.Count):r.Count]) // A resumed first backup is adding these blocks to old.
		for i := range r.Count {
			if v.corrupt[r.First+i] {
				rest[i] = block.Hash{1} // No data have this hash.
			}
		}
		rest = rest[r.Count:]
	}
	return all, nil
}

func (v *volumeWriter) put(b *block.Batch) error {
	if err := block.CheckRuns(b.Runs, v.next, block.Count(v.Size)); err != nil {
		return err
	}
	err := b.Each(func(r block.Run, data []byte, hashes []block.Hash) error {
		v.next = r.End()
		if r.IsZero {
			return v.zero(r.First, r.End())
		}
		return v.write(r, data, hashes)
	})
	if err != nil || time.Since(v.checkpointed) < checkpointEvery {
		return err
	}
	return v.checkpoint()
}

func (v *volumeWriter) write(r block.Run, data []byte, hashes []block.Hash) error {
	if err := v.beforeChange(r); err != nil {
		return err
	}
	v.changed += r.Count
	inOverlay := r.Count
	if v.base != nil {
		inOverlay = min(max(v.stored-r.First, 0), r.Count)
	}
	if inOverlay > 0 {
		err := v.walkStored(r.First, r.End(), func(_ block.Run, old []block.Hash) error {
			v.overlayChecksum.Toggle(old...)
			return nil
		})
		if err != nil {
			return err
		}
		v.overlayChecksum.Toggle(hashes[:inOverlay]...)
		if err := v.overlay.write(r.First, data[:inOverlay*block.Size], hashes[:inOverlay]); err != nil {
			return err
		}
	}
	if inOverlay == r.Count {
		return nil
	}
	v.baseChecksum.Toggle(hashes[inOverlay:]...)
	return v.base.write(r.First+inOverlay, data[inOverlay*block.Size:], hashes[inOverlay:])
}

// zero stores only those blocks that had data, so a hole costs nothing however large it is.
func (v *volumeWriter) zero(from, to int64) error {
	return v.walkStored(from, to, func(r block.Run, old []block.Hash) error {
		if err := v.beforeChange(r); err != nil {
			return err
		}
		v.changed += r.Count
		v.overlayChecksum.Toggle(old...)
		return v.overlay.zero(r.First, r.End())
	})
}

// checkpoint makes the progress of a first backup durable.
func (v *volumeWriter) checkpoint() error {
	if v.base == nil || v.next <= v.stored {
		return nil
	}
	if err := v.base.sync(); err != nil {
		return err
	}
	if err := v.w.dir.Sync(layersDir); err != nil {
		return err
	}
	c := v.w.catalog
	c.putLayer(v.base.layer)
	c.Unfinished = slices.DeleteFunc(c.Unfinished, func(u unfinished) bool { return u.Volume == v.Number })
	c.Unfinished = append(c.Unfinished, unfinished{v.Number, v.base.Name, v.next, v.baseChecksum})
	if c.Resource == "" {
		c.Resource = v.w.request.Resource
	}
	v.checkpointed = time.Now()
	return c.write(v.w.dir)
}

// finish makes the volume's layers durable.
func (v *volumeWriter) finish() error {
	// What lay behind the end of a volume that has shrunk must not come back when it grows.
	if err := v.zero(block.Count(v.Size), v.stored); err != nil {
		return err
	}
	v.Checksum = v.baseChecksum
	v.Checksum.Toggle(v.overlayChecksum)
	if v.overlay != nil {
		if err := v.overlay.sync(); err != nil {
			return err
		}
	}
	switch {
	case v.base == nil:
		return nil
	case v.next > v.stored:
		return v.checkpoint()
	}
	return v.base.sync()
}

// listLayers enters the layers of a finished volume in the catalog.
func (v *volumeWriter) listLayers() (err error) {
	for _, l := range v.layers() {
		if l.Stamp, err = stampOf(v.w.dir, &l.layer); err != nil {
			return err
		}
		v.w.catalog.putLayer(l.layer)
		v.Layer = l.Name
	}
	return nil
}
