package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// flush is replaced only by tests.
var flush = (*os.File).Sync

// SyncDir makes the names in a folder outlast a power cut.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(flush(dir), dir.Close())
}

// SyncParents is SyncDir for so many folders above path, the nearest first. It is for a file whose folders may be new.
func SyncParents(path string, folders int) error {
	for range folders {
		path = filepath.Dir(path)
		// A read-only file system has nothing to flush, and some file systems refuse to flush a folder.
		if err := SyncDir(path); err != nil && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.EROFS) {
			return err
		}
	}
	return nil
}

// MakeDir is os.MkdirAll for folders that everybody may read, and has the new ones outlast a power cut.
func MakeDir(path string) error {
	missing := 0
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil {
			break
		}
		missing++
	}
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	return SyncParents(filepath.Clean(path), missing)
}

// RemoveVolatile removes a file or an empty folder, if it is there.
func RemoveVolatile(path string) error {
	if err := os.Remove(path); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// Remove is RemoveVolatile for a removal that has to outlast a power cut.
func Remove(path string) error {
	if err := os.Remove(path); errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return SyncParents(path, 1)
}
