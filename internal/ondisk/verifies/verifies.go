// Package verifies keeps a note of each verify that has begun and has not reached its end, so that "urbdadm health"
// still knows of it after a reboot.
package verifies

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/urbd/urbd/internal/atomicfile"
)

// A Verify compares one volume with one peer.
type Verify struct {
	Volume uint32 `json:"volume"`
	Peer   uint32 `json:"peer-node-id"`
	Begun  int64  `json:"begun"` // In seconds since 1970.
}

// File returns the path of a resource's notes below a folder such as /var/lib/urbd.
func File(folder, resource string) string { return filepath.Join(folder, "verifies", resource+".json") }

// Load returns the verifies in a file. A file that does not exist has none.
func Load(file string) (all []Verify, err error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return all, nil
}

// Store replaces the verifies in a file. Without any, it removes the file.
func Store(file string, all []Verify) error {
	if len(all) == 0 {
		if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if err := atomicfile.MakeDir(filepath.Dir(file)); err != nil {
		return err
	}
	return atomicfile.Write(file, text, 0o644)
}
