// Package verifies keeps a note of each verify that has begun and has not reached its end, so that "urbdadm health"
// still knows of it after a reboot.
package verifies

import (
	"errors"
	"io/fs"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/stored"
)

// A Verify compares one volume with one peer.
type Verify struct {
	Volume uint32 `json:"volume"`
	Peer   uint32 `json:"peer-node-id"`
	Begun  int64  `json:"begun"` // In seconds since 1970.
}

var listFile = stored.Kind{Next: "Remove it, and repeat each 'urbdadm verify' that may not have reached its end"}

// Load returns the verifies in a file. A file that does not exist has none.
func Load(file string) (all []Verify, err error) {
	if err := listFile.Read(file, &all); !errors.Is(err, fs.ErrNotExist) {
		return all, err
	}
	return nil, nil
}

// Store replaces the verifies in a file. Without any, it removes the file.
func Store(file string, all []Verify) error {
	if len(all) == 0 {
		return atomicfile.RemoveVolatile(file)
	}
	return listFile.Write(file, all)
}
