package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
)

// This file lets a node notice that backups have vanished from a restic repository, or that the repository is damaged.
// The inventory is the node's record of the last listing. A scheduled backup keeps it fresh, and the functions here do
// that for repositories without a schedule.

// memory returns where this node keeps its records of the repository. They belong to the resource that has it as its
// saved destination, or else to a resource without one that this node has backed up there.
func (p Destination) memory() restic.Memory {
	m := restic.Memory{VarLib: folders.VarLib, Destination: p.String()}
	m.Resource = farcopy.ResourceAt(m.Destination)
	if m.Resource != "" {
		own := farcopy.KeysOf(m.Destination)
		m.IsDefault, m.HasNodeKeys = true, own != nil && p.Keys != nil && own.Password == p.Keys.Password && slices.Equal(own.Env, p.Keys.Env)
		return m
	}
	for _, f := range statefile.BackupFolder.Find(m.VarLib, "") {
		if home, _, _ := farcopy.DestinationOf(f.Resource); home == nil && f.Resource != "" && slices.Contains(statefile.Usual().BackupFolders(f.Resource), m.Destination) {
			m.Resource = f.Resource
			break
		}
	}
	return m
}

// RefreshInventories lists the repositories of some resources, unless this node has done so lately. No unit does that
// for a resource that has only snapshots. It takes a few seconds at most, and leaves the rest to the next call. After a
// failure the old inventory stays.
func RefreshInventories(resources []string) {
	const startLimit, timeout, period = 2 * time.Second, 5 * time.Second, 10 * time.Minute
	began := time.Now()
	for _, resource := range resources {
		if time.Since(began) > startLimit {
			return
		}
		p, isKnown, err := DestinationOf(resource)
		if !isKnown || err != nil || p.Restic == "" {
			continue
		}
		listedAt, repeated := farcopy.LastInventory(resource), farcopy.Read(resource)
		isDue := time.Since(listedAt).Abs() >= period && (repeated == nil || !repeated.IsRunning) // A running unit polls twice as often.
		if !isDue && !p.hasChangedSince(listedAt) {
			continue
		}
		p.isUnattended = true
		p.memory().Touch()
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		_, _ = p.List(ctx, io.Discard)
		cancel()
	}
}

// hasChangedSince reports whether a file that a listing reads has been modified. It returns false unless the repository
// is on this machine, and answers.
func (p Destination) hasChangedSince(listedAt time.Time) bool {
	const timeout = 500 * time.Millisecond
	if !filepath.IsAbs(p.Restic) {
		return false
	}
	answer := make(chan bool, 1)
	go func() {
		names := []string{".", "snapshots", "config", "keys"}
		keys, _ := os.ReadDir(filepath.Join(p.Restic, "keys")) // Another node may have the repository.
		for _, key := range keys {
			names = append(names, "keys/"+key.Name())
		}
		answer <- slices.ContainsFunc(names, func(name string) bool {
			info, err := os.Stat(filepath.Join(p.Restic, name))
			return err == nil && !info.ModTime().Before(listedAt)
		})
	}()
	select {
	case hasChanged := <-answer:
		return hasChanged
	case <-time.After(timeout):
		return false
	}
}

// ReadBackIdleRepositories does the daily verification of each repository of this node that has no schedule.
func ReadBackIdleRepositories(ctx context.Context, stderr io.Writer) (failures error) {
	for _, f := range statefile.Destination.Find(folders.VarLib, "") {
		p, isKnown, err := DestinationOf(f.Resource)
		if !isKnown || err != nil || p.Restic == "" || farcopy.Read(f.Resource) != nil { // health tells of a damaged file.
			continue
		}
		repository, err := p.repository(stderr, nil)
		if err == nil {
			err = p.explain(repository.ReadBackIfIdle(ctx))
		}
		if !errors.Is(err, ErrBusy) { // Another node may be doing the same.
			failures = errors.Join(failures, err)
		}
	}
	return failures
}
