package folder

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
)

// Status is what a sender has to know before it opens its view.
type Status struct {
	ID     string `json:"id"`
	Newest *State `json:"newest"` // It is nil if there is no state yet.
}

// A Request asks for a new state.
type Request struct {
	Source
	Keep  *Keep `json:"keep"`  // If it is not nil, it is the folder's rule from now on.
	Force bool  `json:"force"` // The state is taken though it is older, or of another volume.
}

// A Writer adds one state to a folder, which it has for itself until Close. Its methods are called in this order:
//
//	Verify, Begin, for each volume (BeginVolume, any number of Compare and Put), Commit, Prune
//
// Compare may be called from several goroutines, and beside Put. A call out of order or past a limit is an error, because it
// may come from another machine. After an error only Close is of use.
type Writer struct {
	dir  *confined.Dir
	lock *confined.File

	mu         sync.Mutex
	catalog    *catalog
	isVerified bool
	request    *Request
	volume     *volumeWriter
	finished   []*volumeWriter
	isSpent    bool // The last step has been made, or a step has failed.
}

var errOutOfOrder = errors.New("the sender's requests are out of order. Install the same release of urbd on both sides")

// NewWriter locks a folder, which may be empty, and finishes what an interrupted Writer has left.
func NewWriter(dir *confined.Dir) (_ *Writer, err error) {
	if err := checkIsOurs(dir); err != nil {
		return nil, err
	}
	w := &Writer{dir: dir}
	if w.lock, err = dir.EditOrCreate(lockFile); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			w.lock.Close()
		}
	}()
	if isLocked, err := w.lock.TryLock(true); err != nil {
		return nil, err
	} else if !isLocked {
		return nil, fmt.Errorf("%w. Wait until that backup has ended", ErrBusy)
	}
	if w.catalog, err = readCatalog(dir); errors.Is(err, ErrNoCatalog) {
		w.catalog = &catalog{Format: format, ID: rand.Text(), Keep: DefaultKeep}
		err = w.catalog.write(dir)
	}
	if err != nil {
		return nil, err
	}
	if err := w.recover(); err != nil {
		return nil, err
	}
	return w, nil
}

// checkIsOurs refuses a folder that has other files and no catalog, because a Writer removes files.
func checkIsOurs(dir *confined.Dir) error {
	names, err := dir.List(".")
	if err != nil || !dir.Lacks(catalogFile) {
		return err
	}
	for _, name := range names {
		if !slices.Contains([]string{lockFile, nextCatalog, "lost+found"}, name) {
			return fmt.Errorf("the folder holds %q, and no backup. Choose a folder that is new or empty", name)
		}
	}
	return nil
}

// Status describes the folder as it was found.
func (w *Writer) Status() Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := Status{ID: w.catalog.ID}
	if newest := w.catalog.newest(); newest != nil {
		s.Newest = new(*newest)
	}
	return s
}

// step runs do under the mutex, unless the Writer is spent. A failure spends it.
func (w *Writer) step(do func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isSpent {
		return errOutOfOrder
	}
	err := do()
	w.isSpent = w.isSpent || err != nil
	return err
}

// Verify makes sure that nobody has changed the newest state. It reads that state only if a file's size or times are not as
// they were left, as in a folder that has been copied. It then frees the room of states that have been removed by hand,
// because the new state may need that room.
func (w *Writer) Verify(ctx context.Context, progress Progress) error {
	return w.step(func() error {
		if w.isVerified {
			return errOutOfOrder
		}
		w.isVerified = true
		if err := w.verifyNewest(ctx, progress); err != nil {
			return err
		}
		return w.prune(progress)
	})
}

func (w *Writer) verifyNewest(ctx context.Context, progress Progress) error {
	newest := w.catalog.newest()
	if newest == nil {
		return nil
	}
	heads, err := lockHeads(w.dir, newest, false)
	if errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%w. If nobody needs what was written there, remove the folder %s, and the next backup makes it again as it was", err, newest.Name())
	} else if err != nil {
		return err
	}
	defer heads.close()
	stamps, err := w.changedStamps(newest)
	if err == nil && len(stamps) > 0 {
		err = (&Reader{dir: w.dir, state: *newest}).Check(ctx, progress)
	}
	if errors.Is(err, ErrDamaged) {
		return fmt.Errorf("%w. Choose another folder for new backups", err)
	} else if err != nil || len(stamps) == 0 {
		return err
	}
	for l, stamp := range stamps {
		l.Stamp = stamp
	}
	return w.catalog.write(w.dir)
}

// changedStamps returns the present stamps of those layers of a state whose stamps are not the listed ones.
func (w *Writer) changedStamps(s *State) (map[*layer]string, error) {
	stamps := map[*layer]string{}
	for _, v := range s.Volumes {
		for l := w.catalog.layer(v.Layer); l != nil; l = w.catalog.layer(l.Parent) {
			stamp, err := stampOf(w.dir, l)
			if err != nil {
				return nil, err
			}
			if stamp == l.Stamp {
				continue
			}
			// A merge would take the clusters behind the listed length for its own.
			if info, err := w.dir.Stat(imagePath(l.Name)); err != nil {
				return nil, err
			} else if info.Size() != l.Length {
				return nil, damaged("%s has %d bytes in place of %d", imagePath(l.Name), info.Size(), l.Length)
			}
			stamps[l] = stamp
		}
	}
	return stamps, nil
}

// Begin decides whether the folder takes a state.
func (w *Writer) Begin(q Request) error {
	return w.step(func() error {
		if !w.isVerified || w.request != nil {
			return errOutOfOrder
		}
		if err := w.admit(&q); err != nil {
			return err
		}
		q.Volumes = slices.Clone(q.Volumes)
		w.request = &q
		return nil
	})
}

func (w *Writer) admit(q *Request) error {
	c := w.catalog
	if err := q.Check(); err != nil {
		return err
	}
	if q.Keep != nil {
		if err := q.Keep.Check(); err != nil {
			return err
		}
	}
	switch {
	case len(c.States) >= maxStates:
		return fmt.Errorf("the folder has %d states, because some are in use or have been written to. Remove the folders of those that you do not need", len(c.States))
	case q.Force:
		return nil
	case c.Resource != "" && c.Resource != q.Resource:
		return fmt.Errorf("%w: it has the resource %q. Choose another folder, or add --force if the resource has been renamed", ErrForeign, c.Resource)
	case c.newest() != nil:
		return q.follows(c.newest())
	}
	return nil
}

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
		if w.volume, err = w.openVolume(&w.request.Volumes[len(w.finished)]); err != nil {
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

// Commit makes the state durable, and lists it.
func (w *Writer) Commit() (s State, err error) {
	err = w.step(func() error {
		if err := w.finishVolume(); err != nil {
			return err
		}
		if w.request == nil || len(w.finished) < len(w.request.Volumes) {
			return errOutOfOrder
		}
		c := w.catalog
		s = State{Number: 1, Source: w.request.Source}
		if newest := c.newest(); newest != nil {
			s.Number = newest.Number + 1
		}
		for _, v := range w.finished {
			s.Changed += v.changed * block.Size
			if err := v.listLayers(); err != nil {
				return err
			}
		}
		if err := publish(w.dir, &s); err != nil {
			return err
		}
		c.Resource, c.States, c.Unfinished = s.Resource, append(c.States, s), nil
		if w.request.Keep != nil {
			c.Keep = *w.request.Keep
		}
		w.request, w.finished = nil, nil
		return c.write(w.dir)
	})
	return s, err
}

// Prune removes the states that are not to be kept, and returns how many are left.
func (w *Writer) Prune(progress Progress) (kept int, err error) {
	err = w.step(func() error {
		if !w.isVerified || w.request != nil {
			return errOutOfOrder
		}
		w.isSpent = true
		err := w.prune(progress)
		kept = len(w.catalog.States)
		return err
	})
	return kept, err
}

// Close notes how far a first copy has come, and gives up the folder.
func (w *Writer) Close() (err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.volume != nil {
		if !w.isSpent {
			err = w.volume.checkpoint()
		}
		w.volume.close()
	}
	w.volume, w.isSpent = nil, true
	return errors.Join(err, w.lock.Close())
}
