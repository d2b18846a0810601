// Package atomicfile replaces files in one step, so that a reader finds the old content or the new one.
//
// The new content is first written to a draft in the same folder. A process that is killed may leave its draft behind.
// The name of a draft is a dot, the name of the file, and a long random number. So no pattern of an include statement
// matches a draft, and no reader that goes by the end of a name takes it for the file.
//
// Votes, a backup's folder and restore do not replace their files here, because each has its own order of writes.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/google/renameio/v2"
)

// Write is os.WriteFile in one step, except that a file which exists gets perm too. When it returns, the new
// content outlasts a power cut.
func Write(path string, content []byte, perm fs.FileMode) error {
	return replace(path, content, renameio.WithPermissions(perm), commit)
}

// WriteVolatile is Write without a flush, for a file that means nothing after a reboot. It never waits for a disk.
func WriteVolatile(path string, content []byte, perm fs.FileMode) error {
	return replace(path, content, renameio.WithPermissions(perm), func(draft *renameio.PendingFile, path string) error {
		if err := draft.Close(); err != nil {
			return err
		}
		return os.Rename(draft.Name(), path)
	})
}

// Publish is Write for a file that everybody may read, whatever the umask is. It makes the folder if that is missing.
func Publish(path string, content []byte) error {
	if err := MakeDir(filepath.Dir(path)); err != nil {
		return err
	}
	return replace(path, content, renameio.WithStaticPermissions(0o644), commit)
}

// Edit is Write for a file of the user. The file keeps its owner and its mode, and a symbolic link to it stays a link.
// Only the owner may read a new file, which gets its folder if that is missing.
func Edit(path string, content []byte) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if err := MakeDir(filepath.Dir(path)); err != nil {
		return err
	}
	return replace(path, content, renameio.WithPermissions(0o600), func(draft *renameio.PendingFile, path string) error {
		if old, err := os.Stat(path); err == nil {
			owner := old.Sys().(*syscall.Stat_t)
			if err := errors.Join(draft.Chown(int(owner.Uid), int(owner.Gid)), draft.Chmod(old.Mode())); err != nil {
				return err
			}
		}
		return commit(draft, path)
	})
}

func replace(path string, content []byte, mode renameio.Option, finish func(draft *renameio.PendingFile, path string) error) error {
	// Without WithTempDir, renameio tries whether the draft could lie in /tmp.
	draft, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), mode)
	if err != nil {
		return named(path, err)
	}
	if _, err = draft.Write(content); err == nil {
		err = finish(draft, path)
	}
	if err != nil {
		_ = draft.Cleanup() // A draft that stays does no harm.
	}
	return named(path, err)
}

// commit flushes the draft, renames it, and flushes the folder, which renameio leaves out.
func commit(draft *renameio.PendingFile, path string) error {
	if err := draft.CloseAtomicallyReplace(); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// named makes an error name the file instead of its draft. The draft is gone, and its random name would make each
// repetition of one failure look like a new one.
func named(path string, err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return &fs.PathError{Op: e.Op, Path: path, Err: e.Err}
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return &fs.PathError{Op: e.Op, Path: path, Err: e.Err}
	}
	return err
}

// Symlink is os.Symlink, and replaces what is in the place of the link. It flushes nothing.
func Symlink(target, link string) error { return renameio.Symlink(target, link) }
