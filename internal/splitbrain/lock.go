package splitbrain

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file lets the repair of a split brain hold a resync back until it has saved the blocks that the resync would
// overwrite. The repair creates a file in the run directory, and locks it while it runs. For each volume whose resync
// must not begin yet there is a second file. The handler before-resync-target refuses the resync while both exist, and
// writes into the second file to say so. If the repair is killed, the lock is released and no resync is blocked any
// more.

// progress is the content of the first file. It lets an interrupted repair be repeated although
// the daemon, which has connected meanwhile, reports no split brain any more.
type progress struct {
	Kept  string   `json:"Kept"`
	UUIDs []uint64 `json:"UUIDs"` // the current UUIDs of the volumes
}

type repairLock struct {
	file             *os.File
	runDir, resource string
}

var lockFile = stored.Kind{IsPrivate: true, IsVolatile: true, Next: "Remove it, and repeat the command"}

// lockPath returns the file of the lock. While it exists, the daemon runs urbdadm before each resync.
func lockPath(runDir, resource string) string { return statefile.RepairLock.Path(runDir, resource) }

func lockRepair(runDir, resource string) (*repairLock, error) {
	f, err := lockFile.Open(lockPath(runDir, resource), os.O_RDWR|os.O_CREATE, 0o600)
	if stored.IsRefused(err) {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("%w; a repair needs root", err)
	}
	if err := filelock.Claim(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("another repair of %s is running on this node (%w): wait for it, or end it", resource, err)
	}
	return &repairLock{f, runDir, resource}, nil
}

func (h *repairLock) heldPath(volume int) string {
	return statefile.RepairHold.Path(h.runDir, h.resource, volume)
}

// earlier returns what an interrupted repair has noted; nothing if there was none.
func (h *repairLock) earlier() (p progress) {
	if text, err := lockFile.ReadAll(h.file.Name(), io.NewSectionReader(h.file, 0, math.MaxInt64)); err == nil {
		_ = lockFile.Decode(h.file.Name(), text, &p) // Without the note, the repair is checked as a new one.
	}
	return p
}

func (h *repairLock) note(p progress) error {
	text, err := lockFile.Encode(p)
	if err == nil {
		_, err = h.file.WriteAt(text, 0)
	}
	return errors.Join(err, h.file.Truncate(int64(len(text))))
}

// blockResync makes the handler refuse the resync of a volume.
func (h *repairLock) blockResync(volume int) error {
	return lockFile.WriteBytes(h.heldPath(volume), nil)
}

// refused reports whether the handler has refused the resync of a volume.
func (h *repairLock) refused(volume int) bool {
	text, _ := lockFile.ReadBytes(h.heldPath(volume))
	return len(text) > 0
}

// release lets the resync of a volume begin.
func (h *repairLock) release(volume int) error {
	return atomicfile.RemoveVolatile(h.heldPath(volume))
}

// BlocksResync reports whether a running repair has yet to save blocks of a volume, and if so tells the repair that the
// resync was about to begin. The handler before-resync-target calls it.
func BlocksResync(runDir, resource string, volume int) bool {
	f, err := lockFile.Open(lockPath(runDir, resource), os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	if !filelock.IsClaimed(f) {
		return false
	}
	held, err := lockFile.Open(statefile.RepairHold.Path(runDir, resource, volume), os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	defer held.Close()
	_, _ = held.WriteString("refused\n") // If this fails, the repair ends with the connection's reason.
	return true
}
