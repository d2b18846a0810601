// Package rescued saves the blocks that a resync overwrites although only a crash has marked them dirty. Either copy of
// such a block may be corrupt, so an administrator can bring the overwritten one back. saver.go writes these files, and
// files.go reads and expires them:
//
//	/var/lib/urbd/scrub/RESOURCE/resyncs/ID.NANOSECONDS.NODE-ID.blocks   the blocks, as package scrubbed stores them
//	/var/lib/urbd/scrub/RESOURCE/resyncs/ID.json                         the Summary, which everybody may read
//
// The ID of a resync is the time of its first block, in milliseconds since 1970. A record's winner is the source's
// copy, and its only loser is that of the node which has saved it.
package rescued

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/scrub/scrubbed"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file reads the folder, and keeps it within its limits.

const (
	mostListed = 8 // Of Summary.First.
	// Before a resync saves its first block, the oldest resyncs are deleted until they are within these limits.
	keptResyncs = 99
	keptBytes   = 192 << 20
)

var summaryFile = stored.Kind{Next: "'urbdadm scrub --list-saved' still finds the saved blocks. Remove the file"}

// Dir returns the folder within that of a resource's scrubs.
func Dir(scrubs string) string { return statefile.Resyncs.In(scrubs) }

// Summary is what one resync has saved.
type Summary struct {
	ID     uint64                  `json:"-"`
	Blocks uint64                  `json:"blocks"`
	First  []control.ScrubPosition `json:"first"`
	// Unsaved counts the blocks that were overwritten beyond the limit.
	Unsaved uint64 `json:"unsaved,omitempty"`
}

// Began returns when the resync met its first block.
func (s Summary) Began() time.Time { return time.UnixMilli(int64(s.ID)) }

func summaryPath(dir string, id uint64) string { return filepath.Join(dir, fmt.Sprint(id, ".json")) }

// Summaries returns the summaries in a folder, the newest first, and the refusals of those that are damaged.
func Summaries(dir string) (all []Summary, damaged []error) {
	for _, r := range resyncsIn(dir) {
		s := Summary{ID: r.id}
		if err := summaryFile.Read(summaryPath(dir, r.id), &s); err == nil {
			all = append(all, s)
		} else if stored.IsRefused(err) {
			damaged = append(damaged, err)
		}
	}
	return all, damaged
}

// resync is the files of one resync.
type resync struct {
	id    uint64
	paths []string
	bytes int64
}

// resyncsIn lists a folder, the newest resync first. A folder that cannot be read counts as empty.
func resyncsIn(dir string) (all []resync) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		name, _, _ := strings.Cut(e.Name(), ".")
		id, err := strconv.ParseUint(name, 10, 63)
		info, statErr := e.Info()
		if err != nil || statErr != nil {
			continue
		}
		if len(all) == 0 || all[len(all)-1].id != id {
			all = append(all, resync{id: id})
		}
		r := &all[len(all)-1]
		r.paths, r.bytes = append(r.paths, filepath.Join(dir, e.Name())), r.bytes+info.Size()
	}
	slices.SortFunc(all, func(a, b resync) int { return cmp.Compare(b.id, a.id) })
	return all
}

// makeRoom removes the oldest resyncs that are beyond the limits, and returns the highest ID that it has seen.
func makeRoom(dir string) (highest uint64, err error) {
	var bytes int64
	for i, r := range resyncsIn(dir) {
		highest = max(highest, r.id)
		bytes += r.bytes
		if i < keptResyncs && bytes <= keptBytes {
			continue
		}
		for _, path := range r.paths {
			err = cmp.Or(err, atomicfile.RemoveVolatile(path))
		}
	}
	return highest, err
}

// ErrNotSaved says that a folder has no copy of a block.
var ErrNotSaved = errors.New("no resync has saved that block")

// Find returns the last copy of a block that the resync with an ID has saved, or any resync for the ID 0.
func Find(dir string, id uint64, p control.ScrubPosition) (found scrubbed.Block, ofResync uint64, _ error) {
	files, failed := scrubbed.Files(dir)
	for _, f := range slices.Backward(files) {
		if id != 0 && f.Scrub != id {
			continue
		}
		err := f.Read(func(b scrubbed.Block) error {
			if b.Volume == p.Volume && b.Offset == p.Offset {
				found, ofResync = b, f.Scrub
			}
			return nil
		})
		if ofResync != 0 {
			return found, ofResync, nil // A record has its own checksum, so damage elsewhere does not matter.
		}
		failed = cmp.Or(failed, err)
	}
	return found, 0, cmp.Or(failed, ErrNotSaved)
}
