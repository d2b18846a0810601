package agent

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/moby/sys/mountinfo"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file detects that the pool, the folder of the node's disks, is not mounted. Such a pool looks like one that has
// lost its files, but must not be filled anew: the disks would lie on the system disk, and the next mount would hide
// them.

// A poolMark identifies a pool. One file with it lies in the pool, and a copy lies in /var/lib/urbd.
type poolMark struct {
	ID      string `json:"id"`
	IsMount bool   `json:"mount,omitempty"` // The pool has a mount of its own. Only the copy says so.
}

const markPath = volume.Pool + "/pool.json"

var poolMarks = stored.Kind{Next: "Remove it, and the agent writes it again"}

// checkPool returns an error if another folder stands in the place of the pool. Otherwise it notes which pool this is.
func (a *Agent) checkPool() error {
	a.marking.Lock()
	defer a.marking.Unlock()
	var noted, found poolMark
	notePath := statefile.PoolNote.Path(folders.VarLib)
	noteErr := poolMarks.Read(notePath, &noted)
	if noteErr != nil && !errors.Is(noteErr, fs.ErrNotExist) {
		return noteErr
	}
	_ = poolMarks.Read(markPath, &found) // A pool without a readable mark has no ID.
	isMount, err := mountinfo.Mounted(volume.Pool)
	if err != nil {
		return err
	}
	configs, _ := filepath.Glob(configOf("*v*-*")) // The pattern is valid.
	if noteErr == nil && (noted.IsMount && !isMount || noted.ID != found.ID && len(configs) > 0) {
		return fmt.Errorf("%s is not the pool that this node had, so nothing in it is used or changed. Mount the pool, and restart the node's pods of urbd. "+
			"If the pool is lost for good, remove %s on that node", volume.Pool, notePath)
	}
	if found.ID == "" {
		found.ID = rand.Text()
		err = poolMarks.Write(markPath, found)
	}
	found.IsMount = isMount
	if err == nil && found != noted {
		err = poolMarks.Write(notePath, found)
	}
	if err != nil { // A full disk must stop no volume. The next call tries again.
		a.log.Debug().Err(err).Msg("the pool is not noted yet")
	}
	return nil
}
