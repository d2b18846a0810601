package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/proc/procfs"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file decides whether down, secondary, detach and disconnect may succeed while no daemon runs. Without DRBD's
// module no resource exists, so drbdsetup reports them as done. But urbd's resources outlive their daemon: the block
// devices stay, and the next daemon brings back what the run directory records. A caller who took "secondary" for done
// would promote another node, and one who took "down" for done would delete the backing disk.

// resourceRecord is what this tool reads of a record in the run directory (control/node/internal/journal).
type resourceRecord struct {
	BootID  string `json:"BootID"`
	Volumes []struct {
		Minor uint32 `json:"Minor"`
	} `json:"Volumes"`
}

// checkNotRecorded returns an error if the next daemon would bring back the object of a call, or if
// the run directory can't tell.
func checkNotRecorded(c *call) error {
	runDir := cmp.Or(os.Getenv(netlink.RunDirVariable), folders.Run)
	if runDir == "none" {
		return nil
	}
	dir := statefile.Journal.Folder(runDir)
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	boot := procfs.BootID() // Without it, every record counts.
	for _, file := range files {
		name, isRecord := strings.CutSuffix(file.Name(), ".json")
		byMinor := c.minor != genl.NoMinor
		if !isRecord || !byMinor && c.object() != "all" && c.object() != name {
			continue
		}
		var r resourceRecord
		if err := (stored.Kind{Limit: stored.LargeLimit}).ReadPart(filepath.Join(dir, file.Name()), &r); err != nil {
			return fmt.Errorf("the record of %s in %s: %w", name, dir, err)
		}
		if boot != "" && r.BootID != boot {
			continue
		}
		if !byMinor || slices.Contains(r.Volumes, struct {
			Minor uint32 `json:"Minor"`
		}{c.minor}) {
			return fmt.Errorf("%s is still up, and the next daemon will bring it back as it was", name)
		}
	}
	return nil
}
