package folder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

// This file lists a folder, and reads whole volumes of a backup. A Reader takes no lease, so a Writer may prune and
// merge layers, the qcow2 images with the blocks, while it reads. The Reader keeps its own backup from being removed by
// locking the heads, the empty images on top of the layers, and reopens the layers if a merge has replaced them.

// List reads what a folder holds.
func List(dir *confined.Dir) (model.Listing, error) {
	// The leases are read first, so that the listing includes the backup of a sender that has just ended.
	isBusy := hasSender(dir)
	c, err := readCatalog(dir)
	if err != nil {
		return model.Listing{}, err
	}
	l := model.Listing{ID: c.ID, Retention: c.Retention, Backups: c.Backups, IsBusy: isBusy, ReadsBack: c.ReadBack.IsOn, ReadBack: c.ReadBack.Ended, IsModified: !isBusy && isModified(dir, c)}
	// Backups share their blocks, so after one failed check none counts as verified until the next backup has read
	// them.
	for i := range l.Backups {
		if s := &l.Backups[i]; len(c.suspects) > 0 {
			s.VerifiedAt, l.ReadsBack = time.Time{}, true
			if slices.Contains(c.suspects, suspectName(s)) {
				s.Damage = cmp.Or(s.Damage, "a check has failed")
			}
		}
	}
	return l, nil
}

// A Reader reads one backup, which is not removed meanwhile. It changes nothing in the folder.
type Reader struct {
	dir    *confined.Dir
	backup model.Backup
	heads  heads

	mu       sync.Mutex
	chains   map[int]chain        // withChain has opened and checked these, by volume.
	verified map[int]verifiedRuns // DifferencesTo has left these, by volume.
}

// NewReader opens the backup that word names, as for Choose.
func NewReader(dir *confined.Dir, word string) (*Reader, error) {
	r := &Reader{dir: dir, chains: map[int]chain{}, verified: map[int]verifiedRuns{}}
	err := retryWhileChanging(dir, func(c *catalog) (err error) {
		if r.backup, err = model.Choose(c.Backups, word); err != nil {
			return err
		}
		if r.heads, err = lockHeads(dir, &r.backup, false); errors.Is(err, errInUse) {
			return fmt.Errorf("the backup %s is being removed: choose another one", r.backup.Name())
		} else if err != nil {
			return err
		}
		// The backup may have been removed between the open of a head and its lock.
		if c, err = readCatalog(dir); err == nil {
			_, err = model.Choose(c.Backups, r.backup.Name())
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

// retryWhileChanging retries open for as long as it fails and the catalog keeps changing, because a Writer creates and
// removes files.
func retryWhileChanging(dir *confined.Dir, open func(*catalog) error) error {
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
		before, failure = c, open(c)
		if failure == nil {
			return nil
		}
	}
}

// Backup describes the backup that is read.
func (r *Reader) Backup() model.Backup { return r.backup }

// Attachments returns what the sender has stored beside the volumes.
func (r *Reader) Attachments() (map[string][]byte, error) { return readAttachments(r.dir, &r.backup) }

// Close unlocks the backup.
func (r *Reader) Close() error {
	for _, layers := range r.chains {
		layers.close()
	}
	for _, p := range r.verified {
		p.layers.close()
	}
	r.heads.close()
	return nil
}

// Check reads all volumes, and verifies them against their hashes.
func (r *Reader) Check(ctx context.Context, progress model.Progress) error {
	var done, total int64
	for _, v := range r.backup.Volumes {
		total += v.Size
	}
	for _, v := range r.backup.Volumes {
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
	v := r.backup.Volume(volume)
	if v == nil {
		return fmt.Errorf("the backup %s has no volume %d: 'urbdadm backup --list' shows the volumes", r.backup.Name(), volume)
	}
	g := &gatherer{hashQueue: hashQueue{room: make([]byte, block.PerBatch*block.Size)}, take: func(b *block.Batch) error { return errors.Join(take(b), ctx.Err()) }}
	err := r.gather(g, v)
	for before := int64(-1); g.failed == nil && mayBeMerged(err) && g.next > before; err = r.gather(g, v) {
		before = g.next
	}
	if err == nil && g.sum != v.Checksum {
		err = damaged("the blocks are not those that were stored")
	}
	if errors.Is(err, model.ErrDamaged) {
		err = fmt.Errorf("%s, volume %d: %w", r.backup.Name(), volume, err)
	}
	return r.unlessRemoved(err)
}

// unlessRemoved replaces a read error with a clearer one if the backup has been removed meanwhile. A sender on another
// client of a network share may not see our locks, and then merges the layers into a later backup.
func (r *Reader) unlessRemoved(err error) error {
	if errors.Is(err, model.ErrDamaged) || isGone(err) {
		if c, failed := readCatalog(r.dir); failed == nil && c.backup(r.backup.Number) == nil {
			return fmt.Errorf("the backup %s has been removed while it was read, because this share passes no locks on. Pin a backup with 'urbdadm backup --pin' first", r.backup.Name())
		}
	}
	return err
}

// gather opens the layers of a volume, and gives g the blocks that it has not handed on yet.
func (r *Reader) gather(g *gatherer, v *model.Volume) error {
	var layers chain
	err := retryWhileChanging(r.dir, func(*catalog) (err error) {
		layers, err = openChain(r.dir, v.Layer)
		return err
	})
	if err != nil {
		return err
	}
	defer layers.close()
	return g.read(layers, []block.Run{{Count: block.Count(v.Size)}})
}

// A gatherer reads pieces, verifies them against their hashes, and hands them on in batches.
type gatherer struct {
	take      func(*block.Batch) error
	hashQueue hashQueue
	sum       block.Hash
	next      int64 // The blocks below this one have been handed on.
	failed    error // It is that of take.
}

// mayBeMerged reports whether reopening the layers may fix an error. When a sender on another client has merged an open
// file, NFS invalidates it, and FUSE mixes it with the file that replaces it.
func mayBeMerged(err error) bool {
	return errors.Is(err, syscall.ESTALE) || errors.Is(err, model.ErrDamaged)
}

// read hands on those blocks of some runs that it has not handed on yet.
func (g *gatherer) read(layers chain, runs []block.Run) error {
	var left []block.Run
	for _, run := range runs {
		if first := max(run.First, g.next); first < run.End() {
			left = append(left, block.Run{First: first, Count: run.End() - first})
		}
	}
	g.hashQueue.empty()
	if err := layers.walkPrefetching(left, dataAndHashes, g.add); err != nil {
		return err
	}
	return g.flush()
}

func (g *gatherer) add(p piece) error {
	if p.IsZero {
		return nil
	}
	if !g.hashQueue.hasRoomFor(p) {
		if err := g.flush(); err != nil {
			return err
		}
	}
	err := p.read(g.hashQueue.add(p))
	if isDamage(err) && !errors.Is(err, model.ErrDamaged) {
		return damaged("%v", err)
	}
	return err
}

func (g *gatherer) flush() error {
	b := &g.hashQueue.Batch
	if len(b.Runs) == 0 {
		return nil
	}
	defer g.hashQueue.empty()
	if err := g.hashQueue.check((*piece).mismatch); err != nil {
		return err
	}
	g.sum.Toggle(b.Hashes...)
	g.next = b.End()
	g.failed = g.take(b)
	return g.failed
}
