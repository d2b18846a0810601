package folder

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
)

// Progress is told how many bytes of how many are behind.
type Progress func(done, total int64)

// Listing is what a folder holds.
type Listing struct {
	Keep   Keep    `json:"keep"`
	States []State `json:"states"` // The oldest is first.
	IsBusy bool    `json:"busy"`   // A sender has the folder.
}

// List reads what a folder holds.
func List(dir *confined.Dir) (Listing, error) {
	// The lock is looked at first. So the states are those after a sender that has just ended.
	isBusy := false
	if lock, err := dir.Open(lockFile); err == nil {
		isBusy = lock.IsLocked()
		lock.Close()
	}
	c, err := readCatalog(dir)
	if err != nil {
		return Listing{}, err
	}
	return Listing{c.Keep, c.States, isBusy}, nil
}

// A Reader reads one state, which is not removed meanwhile. It changes nothing in the folder.
type Reader struct {
	dir   *confined.Dir
	state State
	heads heads
}

// NewReader opens the state that word names, as for Choose.
func NewReader(dir *confined.Dir, word string) (*Reader, error) {
	r := &Reader{dir: dir}
	err := whileUnsettled(dir, func(c *catalog) (err error) {
		if r.state, err = Choose(c.States, word); err != nil {
			return err
		}
		if r.heads, err = lockHeads(dir, &r.state, false); errors.Is(err, errInUse) {
			return fmt.Errorf("the state %s is being removed: choose another one", r.state.Name())
		} else if err != nil {
			return err
		}
		// The state may have been removed between the open of a head and its lock.
		if c, err = readCatalog(dir); err == nil {
			_, err = Choose(c.States, r.state.Name())
		}
		if err != nil {
			r.heads.close()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

// whileUnsettled repeats open for as long as it fails while a Writer changes the folder, because files come and go then.
func whileUnsettled(dir *confined.Dir, open func(*catalog) error) error {
	var failure error
	var before *catalog
	for tries := 0; ; tries++ {
		c, err := readCatalog(dir)
		if err != nil {
			return err
		}
		// A merge renames its layer before it changes the catalog, so one more try is due in any case.
		if tries > 1 && reflect.DeepEqual(c, before) {
			return failure
		}
		if before, failure = c, open(c); failure == nil {
			return nil
		}
	}
}

// State describes the state that is read.
func (r *Reader) State() State { return r.state }

// Close lets the state go.
func (r *Reader) Close() error {
	r.heads.close()
	return nil
}

// Check reads all volumes, and holds them against their hashes.
func (r *Reader) Check(ctx context.Context, progress Progress) error {
	var done, total int64
	for _, v := range r.state.Volumes {
		total += v.Size
	}
	for _, v := range r.state.Volumes {
		err := r.Read(ctx, v.Number, func(b *block.Batch) error {
			progress(done+min(b.End()*block.Size, v.Size), total)
			return nil
		})
		if err != nil {
			return err
		}
		done += v.Size
	}
	return nil
}

// Read hands the blocks of a volume that have data to take, in ascending order. All others are zeroes. Each batch fits its
// hashes, but only the end shows whether a block is missing. take must not keep the batch.
func (r *Reader) Read(ctx context.Context, volume int, take func(*block.Batch) error) error {
	v := r.state.Volume(volume)
	if v == nil {
		return fmt.Errorf("the state %s has no volume %d: 'urbdadm backup --list' shows the volumes", r.state.Name(), volume)
	}
	var layers chain
	err := whileUnsettled(r.dir, func(*catalog) (err error) {
		layers, err = openChain(r.dir, v.Layer)
		return err
	})
	if err != nil {
		return err
	}
	defer layers.close()
	g := &gatherer{data: make([]byte, block.PerBatch*block.Size), take: func(b *block.Batch) error { return errors.Join(take(b), ctx.Err()) }}
	if err = layers.walk(0, block.Count(v.Size), g.add); err == nil {
		err = g.flush()
	}
	if err == nil && g.sum != v.Sum {
		err = damaged("the blocks are not those that were stored")
	}
	if errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%s, volume %d: %w", r.state.Name(), volume, err)
	}
	return err
}

// A gatherer reads pieces, holds them against their hashes, and hands them on in batches.
type gatherer struct {
	take   func(*block.Batch) error
	batch  block.Batch
	data   []byte // The batch's data are the start of it.
	stored [block.PerBatch]block.Hash
	sum    block.Hash
}

func (g *gatherer) add(p piece) error {
	if p.IsZero {
		return nil
	}
	b := &g.batch
	if len(b.Hashes)+int(p.Count) > block.PerBatch {
		if err := g.flush(); err != nil {
			return err
		}
	}
	at, stored := len(b.Hashes), g.stored[:p.Count]
	b.Runs, b.Hashes = block.Append(b.Runs, p.Run), append(b.Hashes, stored...)
	b.Data = g.data[:len(b.Hashes)*block.Size]
	if err := p.read(b.Data[at*block.Size:], stored); err != nil {
		return err
	}
	block.HashAll(b.Hashes[at:], p.First, b.Data[at*block.Size:])
	for i := range stored {
		if stored[i] != b.Hashes[at+i] {
			return damaged("the block at byte %d, which is in %s, does not fit its hash", (p.First+int64(i))*block.Size, imagePath(p.layer.Name))
		}
	}
	return nil
}

func (g *gatherer) flush() error {
	if len(g.batch.Runs) == 0 {
		return nil
	}
	g.sum.Toggle(g.batch.Hashes...)
	err := g.take(&g.batch)
	g.batch = block.Batch{Runs: g.batch.Runs[:0], Hashes: g.batch.Hashes[:0]}
	return err
}
