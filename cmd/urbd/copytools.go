package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/internal/atomicfile"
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
		err := copyProgram(from, filepath.Join(dir, name))
		if err == nil {
			err = atomicfile.Symlink(name, filepath.Join(dir, "drbd"+strings.TrimPrefix(name, "urbd")))
		}
		if err != nil {
			return fmt.Errorf("copy %s to %s: %w", name, dir, err)
		}
	}
	return nil
}

// copyProgram replaces a program in one step: the old one may be running, or about to be started.
func copyProgram(from, to string) error {
	program, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return atomicfile.Write(to, program, 0o755)
}
