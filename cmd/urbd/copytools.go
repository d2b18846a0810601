package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// copyTools is "urbd copy-tools DIR". It puts the tools that lie beside this program into a folder,
// also under DRBD's names, for other containers to mount. The image has no shell that could do it.
func copyTools(dir string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, name := range []string{"urbdadm", "urbdsetup", "urbdmeta"} {
		from := filepath.Join(filepath.Dir(self), name)
		err := replaceFile(filepath.Join(dir, name), func(next string) error { return copyProgram(from, next) })
		if err == nil {
			err = replaceFile(filepath.Join(dir, "drbd"+strings.TrimPrefix(name, "urbd")), func(next string) error { return os.Symlink(name, next) })
		}
		if err != nil {
			return fmt.Errorf("copy %s to %s: %w", name, dir, err)
		}
	}
	return nil
}

// replaceFile has create make a file, which then takes the place of path in one step: the old
// program may be running, or about to be started.
func replaceFile(path string, create func(next string) error) error {
	next := path + ".new"
	_ = os.Remove(next) // An earlier copy may have been cut short.
	if err := create(next); err != nil {
		return err
	}
	return os.Rename(next, path)
}

func copyProgram(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}
