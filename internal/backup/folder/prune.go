package folder

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

// This file removes things from a folder: what an interrupted Writer has left, and the backups that the retention
// policy no longer needs. The catalog, the folder's table of contents, decides what stays, so it is checked against the
// files before anything is removed. A layer is a qcow2 image with the blocks that one backup has changed.

// recover cleans up after an interrupted Writer, so that the folder matches its catalog.
func (w *Writer) recover() error {
	c := w.catalog
	if err := c.checkAgainst(w.dir); err != nil {
		return err
	}
	c.IsTrusted = true
	if w.dir.Lacks(layersDir) {
		if err := w.dir.Mkdir(layersDir); err != nil {
			return err
		}
	}
	if err := w.adoptNext(); err != nil {
		return err
	}
	if err := w.sweep(); err != nil {
		return err
	}
	if c.Merging != "" {
		if err := w.finishMerge(false, func(_, _ int64) {}); err != nil {
			return err
		}
	}
	// An administrator has deleted these backups' folders by hand. The next pruning frees the layers that no other
	// backup needs.
	isRemoved := func(s model.Backup) bool { return w.dir.Lacks(dirOf(w.dir, &s)) }
	for i := range c.Backups {
		if s := &c.Backups[i]; (s == c.newest() || s.IsPinned()) && isRemoved(*s) {
			if err := withReserve(w.dir, func() error { return c.publish(w.dir, s, nil) }); err != nil {
				return err
			}
		}
	}
	c.Backups = slices.DeleteFunc(c.Backups, isRemoved)
	return nil
}

func (c *catalog) nextNumber() int64 {
	if newest := c.newest(); newest != nil {
		return newest.Number + 1
	}
	return 1
}

// unlistedNext returns the name of the backup that follows the newest one, or nil if there is no such folder.
func (c *catalog) unlistedNext(dir *confined.Dir) (*string, error) {
	names, err := dir.List(".")
	return find(names, func(name string) bool { return backupName().MatchString(name) && numberOf(name) == c.nextNumber() }), err
}

// adoptNext adds to the catalog a complete backup that follows the newest listed one. Either its Writer was killed
// before it wrote the catalog, or somebody has put an earlier catalog back.
func (w *Writer) adoptNext() error {
	c := w.catalog
	name, err := c.unlistedNext(w.dir)
	if name == nil {
		return err
	}
	if c.Merging != "" || slices.ContainsFunc(c.Layers, func(l layer) bool { return w.dir.Lacks(imagePath(l.Name)) }) {
		return refuseCatalog(fmt.Errorf("it does not list %s", *name))
	}
	var r record
	if err = readStored(w.dir, recordKind, *name+"/"+recordFile, &r); err == nil && r.Folder == c.ID && r.Backup.Name() == *name {
		err = c.adopt(w.dir, r.Backup, false)
	}
	if isGone(err) || isDamage(err) { // It is of 0.4, or of no use.
		return nil
	} else if err != nil {
		return err
	}
	c.Unfinished = nil
	if err := c.check(); err != nil {
		return refuseCatalog(err)
	}
	// A Writer that was killed may not have made the name durable.
	if err := w.dir.Sync("."); err != nil {
		return err
	}
	return c.write(w.dir)
}

// numberOf returns the number in the name of a backup's folder.
func numberOf(name string) int64 {
	number, _ := strconv.ParseInt(name[strings.LastIndexByte(name, '-')+1:], 10, 64) // One that is too large gives the largest number.
	return number
}

// checkAgainst refuses a catalog that the folder's files contradict, before that catalog causes anything to be removed.
// A checksum does not detect an outdated copy of the catalog, and 0.4 writes none.
func (c *catalog) checkAgainst(dir *confined.Dir) error {
	names, err := dir.List(".")
	if err != nil {
		return err
	}
	for _, name := range names {
		isRenamed := slices.ContainsFunc(c.Backups, func(s model.Backup) bool { return s.Renamed == name })
		if backupName().MatchString(name) && (numberOf(name) > c.nextNumber() && !isRenamed || isRenamed && !c.IsTrusted) {
			return refuseCatalog(fmt.Errorf("it does not list %s", name))
		}
	}
	if c.IsTrusted {
		return nil
	}
	// 0.4 prunes after each backup, so only one backup can be left over, unless a digit of the retention policy has changed.
	needed, leftOver := c.Retention.Needed(c.Backups), 0
	for _, s := range c.Backups {
		if !needed[s.Number] {
			if heads, err := lockHeads(dir, &s, true); err == nil {
				heads.close()
				leftOver++
			}
		}
		if leftOver > 1 {
			return refuseCatalog(fmt.Errorf("its retention policy, %v, does not match its backups", c.Retention))
		}
		for _, v := range s.Volumes {
			path := headPath(dirOf(dir, &s), &v)
			if h, err := readHeader(dir, path); err == nil && h.Backing != headOf(&v).Backing {
				return refuseCatalog(fmt.Errorf("it does not fit %s", path))
			}
		}
	}
	for _, l := range c.Layers {
		h, err := readHeader(dir, imagePath(l.Name))
		if err == nil && h != l.header(h.Size) && (c.Merging == "" || l.Parent != c.Merging) {
			return refuseCatalog(fmt.Errorf("it does not fit %s", imagePath(l.Name)))
		}
	}
	return nil
}

func readHeader(dir *confined.Dir, path string) (qcow2.Header, error) {
	file, err := dir.Open(path)
	if err != nil {
		return qcow2.Header{}, err
	}
	defer file.Close()
	image, err := qcow2.Open(file)
	if err != nil {
		return qcow2.Header{}, err
	}
	return image.Header, nil
}

// isHidden reports whether a name is one under which NFS or FUSE keeps a removed file for as long as it is open.
func isHidden(name string) bool {
	return strings.HasPrefix(name, ".nfs") || strings.HasPrefix(name, ".fuse_hidden")
}

// sweep removes the backups, layers and markers that the catalog does not list. The backups go first, because they
// depend on the layers.
func (w *Writer) sweep() error {
	// A Writer that has failed may have left names that are visible and not yet durable. We are about to rely on them.
	if err := errors.Join(w.dir.Sync(layersDir), w.dir.Sync(".")); err != nil {
		return err
	}
	unlisted, err := w.catalog.unlisted(w.dir)
	if err != nil {
		return err
	}
	for _, path := range unlisted {
		if backupName().MatchString(path) {
			if path, err = withdraw(w.dir, path); err != nil {
				return err
			}
		}
		// On a share, a folder stays while somebody has one of its files open.
		if err := w.dir.Remove(path); err != nil && !errors.Is(err, syscall.ENOTEMPTY) && !errors.Is(err, syscall.EBUSY) {
			return err
		}
	}
	return nil
}

// unlisted returns the paths of our files that the catalog does not list. The layers are last.
func (c *catalog) unlisted(dir *confined.Dir) ([]string, error) {
	isListed := map[string]bool{}
	for _, s := range c.Backups {
		isListed[s.Name()], isListed[s.Renamed] = true, true
	}
	for _, l := range c.Layers {
		isListed[imagePath(l.Name)], isListed[hashesPath(l.Hashes)] = true, true
	}
	paths, err := dir.List(".")
	if err != nil {
		return nil, err
	}
	paths = slices.DeleteFunc(paths, func(name string) bool {
		if number, _, isMarker := parseMarker(name); isMarker {
			return c.backup(number) != nil
		}
		return isListed[name] || !backupName().MatchString(name) && !strings.HasPrefix(name, nextCatalog)
	})
	names, err := dir.List(layersDir)
	for _, name := range names {
		if path := layersDir + "/" + name; !isListed[path] && !isHidden(name) {
			paths = append(paths, path)
		}
	}
	return paths, err
}

// discardUncommitted frees the space of a backup that was not committed, except for the checkpoint of a first backup.
func (w *Writer) discardUncommitted() (err error) {
	c, err := readCatalog(w.dir)
	if err != nil {
		return err
	}
	w.catalog = c
	for _, u := range c.Unfinished {
		file, err := w.dir.Edit(imagePath(u.Layer))
		if err != nil {
			return err
		}
		if err := errors.Join(file.Truncate(c.layer(u.Layer).Length), file.Close()); err != nil {
			return err
		}
	}
	return w.sweep()
}

// prune applies the retention policy.
func (w *Writer) prune(ctx context.Context, progress model.Progress) error {
	c := w.catalog
	if err := c.readMarkers(w.dir); err != nil {
		return err
	}
	if len(c.suspects) > 0 { // A check has just failed.
		if err := w.readAll(ctx, progress); err != nil {
			return err
		}
	}
	// A backup that is about to be removed may be the last one without some undetected corruption, so its successor is
	// verified first.
	needed, successors := c.Retention.Needed(c.Backups), map[int64]bool{}
	for i := 1; i < len(c.Backups); i++ {
		if before, s := &c.Backups[i-1], &c.Backups[i]; !needed[before.Number] && before.Damage == "" && s.Damage == "" {
			successors[s.Number] = true
		}
	}
	if _, err := w.readAdditions(ctx, successors, progress); err != nil {
		return err
	}
	if err := w.dropBackups(); err != nil {
		return err
	}
	return w.mergeUnused(progress)
}

// dropBackups removes the backups that nobody needs, and the layers that no backup reads any more. A backup also stays while a
// program has it open, and if somebody has written to it.
func (w *Writer) dropBackups() error {
	c := w.catalog
	var locked heads
	defer func() { locked.close() }()
	backups, layers := c.Backups, c.Layers
	needed := c.Retention.Needed(backups)
	for _, s := range backups {
		if needed[s.Number] {
			continue
		}
		heads, err := lockHeads(w.dir, &s, true)
		needed[s.Number] = err != nil
		if err == nil {
			locked = append(locked, heads...)
		} else if !errors.Is(err, errInUse) && !isDamage(err) {
			return err
		}
	}
	for isListed, isSettled := true, false; !isSettled; isListed = false {
		c.Backups = slices.DeleteFunc(slices.Clone(backups), func(s model.Backup) bool { return !needed[s.Number] })
		isRead := c.usedLayers()
		for _, l := range slices.Backward(layers) {
			isRead[l.Parent] = isRead[l.Parent] || isRead[l.Name]
		}
		c.Layers = slices.DeleteFunc(slices.Clone(layers), func(l layer) bool { return !isRead[l.Name] })
		if isListed && len(c.Backups) == len(backups) && len(c.Layers) == len(layers) {
			return nil
		}
		if err := c.write(w.dir); err != nil {
			return err
		}
		// A pin that was added meanwhile brings its backup back.
		if err := (&catalog{Backups: backups}).readMarkers(w.dir); err != nil {
			return err
		}
		isSettled = true
		for _, s := range backups {
			if s.IsPinned() && !needed[s.Number] {
				needed[s.Number], isSettled = true, false
			}
		}
	}
	locked.close() // A share cannot remove the folder of an open file. A Reader that comes now finds its backup unlisted.
	locked = nil
	return w.sweep()
}
