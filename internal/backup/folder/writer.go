package folder

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

// A Writer adds one backup to a folder, which it has for itself until Close. Its methods are called in this order:
//
//	Verify, Begin, for each volume (BeginVolume, any number of Compare and Put), Commit, Prune
//
// Begin and the volumes may come a second time before Commit, as a second pass.
//
// Compare and Alive may be called from several goroutines, and beside Put. A call out of order or past a limit is an error, because it
// may come from another machine. After an error only Close is of use.
type Writer struct {
	dir   *confined.Dir
	lease *lease

	mu         sync.Mutex
	catalog    *catalog
	mustHeal   bool            // Corruption was known or suspected from the start, so the sender compares every block.
	findings   map[int]finding // What Verify has found in each volume of the newest backup.
	isVerified bool
	isUrgent   bool
	isClosed   bool
	request    *model.Request
	volume     *volumeWriter
	finished   []*volumeWriter
	firstPass  []*volumeWriter // It is nil unless the request is a second pass.
	isSpent    bool            // The last step has been made, or a step has failed.
}

var errOutOfOrder = errors.New("the sender's requests are out of order. Install the same release of urbd on both sides")

// OpenWriter is NewWriter for the folder at a path, as in confined.OpenDir. known is the ID that the folder had at the last
// backup. Unless it is empty, no folder is begun. The caller closes the Dir after the Writer.
func OpenWriter(base, path, known string) (*Writer, *confined.Dir, error) {
	dir, err := confined.OpenDir(base, path, known == "")
	if known != "" && errors.Is(err, fs.ErrNotExist) {
		return nil, nil, model.ErrVanished
	} else if err != nil {
		return nil, nil, err
	}
	var w *Writer
	if err = checkIsOurs(dir); known != "" && dir.Lacks(catalogFile) && !errors.Is(err, model.ErrDamaged) {
		err = model.ErrVanished
	} else if err == nil {
		w, err = NewWriter(dir)
	}
	if err != nil {
		dir.Close()
		return nil, nil, err
	}
	return w, dir, nil
}

// NewWriter takes a folder, which may be empty, and finishes what an interrupted Writer has left.
func NewWriter(dir *confined.Dir) (_ *Writer, err error) {
	if err := checkIsOurs(dir); err != nil {
		return nil, err
	}
	w := &Writer{dir: dir}
	if w.lease, err = takeLease(dir); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			w.lease.release()
		}
	}()
	if w.catalog, err = readCatalog(dir); errors.Is(err, model.ErrNoCatalog) {
		w.catalog = &catalog{ID: rand.Text(), Retention: model.DefaultRetention, ReadBack: readBack{IsOn: true}}
		err = w.catalog.write(dir)
	}
	if err != nil {
		return nil, err
	}
	if err := w.recover(); err != nil {
		return nil, err
	}
	newest := w.catalog.newest()
	w.mustHeal = newest != nil && (newest.Damage != "" || len(w.catalog.suspects) > 0)
	return w, nil
}

// checkIsOurs refuses a folder that has other files and no catalog, because a Writer removes files.
func checkIsOurs(dir *confined.Dir) error {
	names, err := dir.List(".")
	if err != nil || slices.Contains(names, catalogFile) || !dir.Lacks(catalogFile) { // A share may remember that it was missing.
		return err
	}
	if slices.Contains(names, layersDir) {
		return refuseCatalog(errors.New("it is missing"))
	}
	for _, name := range names {
		if name != lockFile && name != "lost+found" && !strings.HasPrefix(name, nextCatalog) && !leaseName().MatchString(name) && !isHidden(name) {
			return fmt.Errorf("the folder holds %q, and no backup. Choose a folder that is new or empty", name)
		}
	}
	return nil
}

// Status describes the folder as it was found.
func (w *Writer) Status() model.Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := model.Status{ID: w.catalog.ID}
	if newest := w.catalog.newest(); newest != nil {
		s.Newest = new(*newest)
		if w.mustHeal {
			s.Newest.Mark = ""
		}
	}
	return s
}

// Alive renews the lease. A sender calls it when it makes progress but has nothing to store.
func (w *Writer) Alive() error { return w.lease.renew() }

// step runs do under the mutex. After a failed step or the last one, it returns errOutOfOrder.
func (w *Writer) step(do func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isSpent {
		return errOutOfOrder
	}
	err := w.Alive()
	if err == nil {
		err = do()
	}
	w.isSpent = w.isSpent || err != nil
	if newest := w.catalog.newest(); errors.Is(err, model.ErrDamaged) && w.request != nil && newest != nil {
		_ = createMarker(w.dir, suspectName(newest)) // Without the marker, the next backup meets the same corruption and tries again.
	}
	if confined.IsFull(err) {
		return fmt.Errorf("%w. Make room there, or keep fewer backups: 'urbdadm backup --prune FOLDER' takes the options --keep-*", err)
	}
	return err
}

// Verify reads all backups if the newest one is suspect: after a failed check, or if the size or the times of a file
// have changed, as in a folder that has been copied. It then frees the space of backups that were removed by hand,
// because the new backup may need it.
func (w *Writer) Verify(ctx context.Context, progress model.Progress) error {
	return w.step(func() error {
		if w.isVerified {
			return errOutOfOrder
		}
		w.isVerified = true
		if w.mustHeal || w.isNewestChanged() {
			if err := w.readAll(ctx, progress); err != nil {
				return err
			}
		}
		return w.prune(ctx, progress)
	})
}

func (w *Writer) isNewestChanged() bool {
	newest := w.catalog.newest()
	if newest == nil {
		return false
	}
	for _, v := range newest.Volumes {
		if !w.isUnmodified(w.catalog.chainOf(v.Layer)...) {
			return true
		}
	}
	return checkFolderOf(w.dir, newest) != nil
}

// Begin decides whether the folder accepts a backup. A new retention policy applies at once, so that it frees space for
// that backup.
func (w *Writer) Begin(ctx context.Context, q model.Request, progress model.Progress) error {
	return w.step(func() error {
		if q.IsSecondPass {
			return w.beginSecondPass(q)
		}
		if !w.isVerified || w.request != nil {
			return errOutOfOrder
		}
		if err := w.admit(&q); err != nil {
			return err
		}
		c := w.catalog
		if q.Retention != nil && *q.Retention != c.Retention {
			c.Retention = *q.Retention
			if err := w.prune(ctx, progress); err != nil {
				return err
			}
		}
		if newest := c.newest(); newest != nil && newest.Damage != "" && !w.mustHeal && !q.Force {
			return damaged("%s: %s. Find out what has written to the folder. The next backup will be intact again", newest.Name(), newest.Damage)
		}
		if len(c.Backups) >= model.MaxBackups {
			return fmt.Errorf("the folder has %d backups, because some are pinned, in use or have been written to. Unpin or remove those that you do not need", len(c.Backups))
		}
		q.Volumes = slices.Clone(q.Volumes)
		w.request, w.isUrgent = &q, q.IsUrgent
		return fillReserve(w.dir)
	})
}

func (w *Writer) beginSecondPass(q model.Request) error {
	if err := w.finishVolume(); err != nil {
		return err
	}
	isSame := func(v *volumeWriter, next model.Volume) bool { return v.Number == next.Number && v.Size == next.Size }
	if w.request == nil || w.firstPass != nil || len(w.finished) < len(w.request.Volumes) || !slices.EqualFunc(w.finished, q.Volumes, isSame) {
		return errOutOfOrder
	}
	if err := w.admit(&q); err != nil {
		return err
	}
	q.Volumes = slices.Clone(q.Volumes)
	w.request, w.firstPass, w.finished = &q, w.finished, nil
	return nil
}

func (w *Writer) admit(q *model.Request) error { return q.Admit(w.catalog.Resource, w.catalog.Backups) }

// BeginVolume ends the present volume, and begins the next one of the Request. The folder has only zeroes from the block
// that it returns on, so nothing needs to be compared there.
func (w *Writer) BeginVolume() (stored int64, err error) {
	err = w.step(func() error {
		if err := w.finishVolume(); err != nil {
			return err
		}
		if w.request == nil || len(w.finished) == len(w.request.Volumes) {
			return errOutOfOrder
		}
		if next := len(w.finished); w.firstPass != nil {
			w.volume, err = w.firstPass[next].reopen(&w.request.Volumes[next])
		} else {
			w.volume, err = w.openVolume(&w.request.Volumes[next])
		}
		if err != nil {
			return err
		}
		stored = w.volume.stored
		return nil
	})
	return stored, err
}

func (w *Writer) finishVolume() error {
	if w.volume == nil {
		return nil
	}
	if err := w.volume.finish(); err != nil {
		return err
	}
	w.volume.close()
	w.finished, w.volume = append(w.finished, w.volume), nil
	return nil
}

// Compare returns the hashes that the folder has for the blocks of runs, or nil if digest is their block.Digest.
func (w *Writer) Compare(runs []block.Run, digest block.Hash) (hashes []block.Hash, err error) {
	err = w.step(func() error {
		if w.volume == nil {
			return errOutOfOrder
		}
		hashes, err = w.volume.storedHashes(runs)
		return err
	})
	if err != nil || block.Digest(hashes) == digest {
		return nil, err
	}
	return hashes, nil
}

// Put stores blocks of the present volume, which lie behind all that it has stored before. A block that is never put stays as
// it is in the folder.
func (w *Writer) Put(b *block.Batch) error {
	return w.step(func() error {
		if w.volume == nil {
			return errOutOfOrder
		}
		return w.volume.put(b)
	})
}

// Commit makes the backup durable, and lists it.
func (w *Writer) Commit() (s model.Backup, err error) {
	err = w.step(func() error {
		if err := w.finishVolume(); err != nil {
			return err
		}
		if w.request == nil || len(w.finished) < len(w.request.Volumes) {
			return errOutOfOrder
		}
		c := w.catalog
		s = model.Backup{Number: c.nextNumber(), Source: w.request.Source}
		for _, v := range w.finished {
			s.Changed += v.changed * block.Size
			if err := v.listLayers(); err != nil {
				return err
			}
		}
		if err := c.publish(w.dir, &s, w.request.Attachments); err != nil {
			return err
		}
		c.Resource, c.Backups, c.Unfinished = s.Resource, append(c.Backups, s), nil
		if err := c.write(w.dir); err != nil {
			return err
		}
		w.request, w.finished, w.firstPass = nil, nil, nil
		return nil
	})
	return s, err
}

// Prune verifies the new backup and a part of the others, and then removes the backups that are no longer needed.
func (w *Writer) Prune(ctx context.Context, progress model.Progress) (model.Pruned, error) {
	if w.isUrgent {
		return w.pruneAfter(ctx, 0, progress)
	}
	return w.pruneAfter(ctx, w.catalog.ReadBack.due(time.Now()), progress)
}

// pruneAfter is Prune with the number of bytes that are read of the earlier backups.
func (w *Writer) pruneAfter(ctx context.Context, bytes int64, progress model.Progress) (p model.Pruned, err error) {
	err = w.step(func() error {
		if !w.isVerified || w.request != nil {
			return errOutOfOrder
		}
		w.isSpent = true
		if err := w.readBack(ctx, bytes, progress); err != nil {
			return err
		}
		if err := w.prune(ctx, progress); err != nil {
			return err
		}
		for _, s := range w.catalog.Backups {
			p.Kept, p.Damage = p.Kept+1, s.Damage
			if s.Damage != "" {
				p.Damaged = append(p.Damaged, s.Name())
			}
		}
		return nil
	})
	return p, err
}

// Close checkpoints an interrupted first backup, frees the space of any other uncommitted backup, and releases the
// lease.
func (w *Writer) Close() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isClosed {
		return nil
	}
	w.isClosed = true
	if w.volume != nil {
		if !w.isSpent {
			err = w.volume.checkpoint()
		}
		w.volume.close()
	}
	if w.request != nil {
		_ = w.discardUncommitted() // The next Writer does the same, and says why it cannot.
	}
	w.volume, w.request, w.isSpent = nil, nil, true
	_ = fillReserve(w.dir) // The next backup is not begun without it.
	w.lease.release()
	return err
}
