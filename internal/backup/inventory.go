package backup

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/kept"
)

// This file lets a node notice that states have vanished from a repository.

// memory finds the resource that has the repository as its home. Otherwise it takes one without a home that this node has sent there.
func (p Place) memory() restic.Memory {
	m := restic.Memory{VarLib: folders.VarLib, Place: p.String()}
	if m.Resource = farcopy.ResourceAt(m.Place); m.Resource != "" {
		m.IsHome = true
		return m
	}
	for _, f := range kept.BackupFolder.Find(m.VarLib, "") {
		if home, _, _ := farcopy.HomeOf(f.Resource); home == nil && f.Resource != "" && slices.Contains(kept.Usual().BackupFolders(f.Resource), m.Place) {
			m.Resource = f.Resource
			break
		}
	}
	return m
}

// RefreshInventories lists the repositories of some resources, unless this node has done so lately. No unit does that for a resource
// that has only snapshots. It takes a few seconds at most, and leaves the rest to the next call. A failure leaves what was known.
func RefreshInventories(resources []string) {
	const startLimit, timeout = 2 * time.Second, 5 * time.Second
	began := time.Now()
	for _, resource := range resources {
		if time.Since(began) > startLimit {
			return
		}
		p, isKnown, err := PlaceOf(resource)
		if !isKnown || err != nil || p.Restic == "" || !p.mayHaveChangedSince(farcopy.LastInventory(resource)) {
			continue
		}
		p.memory().Touch()
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		_, _ = p.List(ctx, io.Discard)
		cancel()
	}
}

// mayHaveChangedSince goes by the time, and for a repository on this machine also by the folder of its snapshots.
func (p Place) mayHaveChangedSince(look time.Time) bool {
	const period = 10 * time.Minute // The unit of a repeated backup looks twice as often.
	if time.Since(look).Abs() >= period {
		return true
	}
	if !filepath.IsAbs(p.Restic) {
		return false
	}
	info, err := os.Stat(filepath.Join(p.Restic, "snapshots"))
	return err == nil && !info.ModTime().Before(look)
}
