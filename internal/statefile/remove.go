package statefile

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
)

// This file removes the state files of a resource that is down. Each file's Row (table.go) says whether it is removed
// or spared. The spared files hold saved blocks, which a scrub or a split-brain repair has overwritten on the disk.
// They may be the only copy, so only Wipe deletes them.

func isRemoved(r *Row) bool { return r.AtEnd == Removed }
func isSpared(r *Row) bool  { return r.AtEnd == Spared }

func removeAll(files []File) error {
	var errs []error
	for _, f := range files {
		errs = append(errs, os.RemoveAll(f.Path))
		if err := atomicfile.SyncParents(f.Path, 1); f.Row.Root != Run && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Forget removes all that the node keeps about a resource with these minors, except its saved blocks.
func (roots Roots) Forget(name string, minors []int) error {
	if err := cmp.Or(checkNames(name), roots.FinishRename(name)); err != nil {
		return err
	}
	isOfOther := func(f File) bool { return f.Resource != name && !slices.Contains(minors, f.Minor) }
	err := removeAll(slices.DeleteFunc(roots.Find("", isRemoved), isOfOther))
	if err == nil { // A handler that still runs may have written its note meanwhile. Now that ConfigLink is gone, it removes that itself.
		err = removeAll(roots.Find(name, func(r *Row) bool { return r == Handlers }))
	}
	for _, f := range roots.Find(name, isSpared) {
		_ = syscall.Rmdir(f.Path) // This fails if there are saved blocks.
	}
	return err
}

// ForgetVolumesBut removes the files of the volumes that a resource no longer has, except their saved blocks.
func (roots Roots) ForgetVolumesBut(name string, volumes []int) error {
	return removeAll(slices.DeleteFunc(roots.Find(name, isRemoved), func(f File) bool { return f.Volume < 0 || slices.Contains(volumes, f.Volume) }))
}

// SavedBlocks returns the files and folders of the table that have blocks which Forget leaves.
func (roots Roots) SavedBlocks(name string) (files []File) {
	removed := roots.Find(name, isRemoved)
	for _, f := range roots.Find(name, isSpared) {
		entries, err := os.ReadDir(f.Path)
		isLeft := func(e fs.DirEntry) bool {
			return !slices.ContainsFunc(removed, func(r File) bool { return r.Path == filepath.Join(f.Path, e.Name()) })
		}
		if err != nil || slices.ContainsFunc(entries, isLeft) {
			files = append(files, f)
		}
	}
	return files
}

// SetBlocksAside takes the saved blocks of a resource that ends out of the way of the next one with that name.
// It returns where they are now.
func (roots Roots) SetBlocksAside(name string) (paths []string, _ error) {
	if err := cmp.Or(checkNames(name), roots.FinishRename(name)); err != nil {
		return nil, err
	}
	files := roots.SavedBlocks(name)
	if len(files) == 0 {
		return nil, nil
	}
	isOutside := func(f File) bool {
		return !slices.ContainsFunc(files, func(folder File) bool { return folder.Path == filepath.Dir(f.Path) })
	}
	if err := removeAll(slices.DeleteFunc(roots.Find(name, isRemoved), isOutside)); err != nil {
		return nil, err
	}
	aside := roots.asideName(name)
	for _, f := range files {
		if err := f.moveTo(aside); err != nil {
			return paths, err
		}
		paths = append(paths, f.pathUnder(aside))
	}
	return paths, nil
}

// Wipe overwrites and removes each file that has blocks of a resource: those of the table, and the copies that have not
// changed since they were made.
func (roots Roots) Wipe(name string) error {
	if err := cmp.Or(checkNames(name), roots.FinishRename(name)); err != nil {
		return err
	}
	var errs []error
	for _, f := range roots.Find(name, isSpared) {
		errs = append(errs, shred(f.Path))
	}
	for _, c := range roots.Copies(name) {
		if c.IsAsMade {
			errs = append(errs, shred(c.Path))
		}
	}
	return errors.Join(errs...)
}

// shred removes a file, or a folder with all that is in it. The file system would keep the bytes of a file that is only removed.
func shred(path string) error {
	info, err := os.Stat(path) // An administrator may have moved the blocks to a larger disk, and left a link.
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	case err != nil:
	case info.IsDir():
		var entries []fs.DirEntry
		entries, err = os.ReadDir(path)
		for _, e := range entries {
			if inside := filepath.Join(path, e.Name()); e.Type()&fs.ModeSymlink == 0 {
				err = errors.Join(err, shred(inside))
			} else {
				err = errors.Join(err, os.Remove(inside))
			}
		}
	case info.Mode().IsRegular() && info.Sys().(*syscall.Stat_t).Nlink == 1: // A second name is somebody's backup.
		err = overwrite(path)
	}
	if err != nil {
		return err
	}
	return atomicfile.Remove(path)
}

// overwrite writes zeroes over the data of a file. It leaves the holes, which may be larger than the file system.
func overwrite(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	zeroes := make([]byte, 1<<20)
	for at := int64(0); ; {
		if at, err = f.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return f.Sync()
		} else if err != nil {
			return err
		}
		end, err := f.Seek(at, unix.SEEK_HOLE)
		for err == nil && at < end {
			var n int
			n, err = f.WriteAt(zeroes[:min(end-at, int64(len(zeroes)))], at)
			at += int64(n)
		}
		if err != nil {
			return err
		}
	}
}
