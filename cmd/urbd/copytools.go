package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/urbd/urbd/internal/atomicfile"
)

// copyTools is "urbd copy-tools DIR". It puts the tools that lie beside this program into a folder,
// also under DRBD's names, for other containers to mount. The image has no other program that could do it.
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
		err := copyProgram(from, filepath.Join(dir, name))
		link := filepath.Join(dir, "drbd"+strings.TrimPrefix(name, "urbd"))
		if target, _ := os.Readlink(link); err == nil && target != name {
			err = atomicfile.Symlink(name, link)
		}
		if isDiskTrouble(err) {
			fmt.Fprintf(os.Stderr, "urbd: warning: %s is not copied to %s: %v. Make room there, and copy the tools again.\n", name, dir, err)
		} else if err != nil {
			return fmt.Errorf("copy %s to %s: %w", name, dir, err)
		}
	}
	return nil
}

// isDiskTrouble reports whether an error of the copy only deserves a warning. The daemon's pod starts only after the
// copy has succeeded, and the volumes need the daemon more than other pods need the newest tools.
func isDiskTrouble(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EIO)
}

// copyProgram replaces a program in one step: the old one may be running, or about to be started.
func copyProgram(from, to string) error {
	program, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if old, err := os.ReadFile(to); err == nil && bytes.Equal(old, program) {
		return os.Chmod(to, 0o755)
	}
	return atomicfile.Write(to, program, 0o755)
}
