// Package nohandler spares the daemon the runs of urbdadm for handlers that are not configured.
//
// Only urbdadm reads the configuration, so the daemon runs it for every event. With a thousand resources
// that is a thousand processes which each parse a thousand resources. Before a resync, applications wait
// for that run. So urbdadm leaves a note of the handlers that no resource has. The note lists the files
// and folders that were read, and holds only as long as none of them has changed.
package nohandler

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// Handlers are those that a note may name. They run whenever a connection ends and comes back.
var Handlers = []string{"disconnected", "before-resync-source", beforeResyncTarget, "after-resync-target"}

// urbdadm has a job of its own in this handler while a split brain is repaired.
const beforeResyncTarget = "before-resync-target"

// Note says which handlers a configuration does not have.
type Note struct {
	Absent  []string         `json:"Absent"`
	Config  string           `json:"Config"`  // The main file.
	Sources map[string]stamp `json:"Sources"` // By path.
	unsure  bool
}

// stamp changes with each change of a file, or of the entries of a folder.
type stamp struct {
	Device  uint64 `json:"Device"`
	Inode   uint64 `json:"Inode"`
	Changed int64  `json:"Changed"` // ctime, in nanoseconds.
}

func stampOf(path string) (stamp, error) {
	var st syscall.Stat_t
	err := syscall.Stat(path, &st)
	return stamp{st.Dev, st.Ino, st.Ctim.Nano()}, err
}

// young reports whether a further change could still get the same stamp. File systems take their times from a clock
// that ticks every 10 ms at worst, and some keep only whole seconds.
func (s stamp) young() bool {
	step := 20 * time.Millisecond
	if s.Changed%int64(time.Second) == 0 {
		step = 2 * time.Second
	}
	return time.Since(time.Unix(0, s.Changed)) < step
}

// Depend makes the note depend on a file or folder. Call it before that is read.
func (n *Note) Depend(path string) {
	s, err := stampOf(path)
	if err != nil || s.young() {
		n.unsure = true
	}
	if n.Sources == nil {
		n.Sources = map[string]stamp{}
	}
	n.Sources[path] = s
}

func fileIn(runDir string) string { return filepath.Join(runDir, "absent-handlers.json") }

// A file that is refused only makes the daemon run urbdadm, which leaves a new one.
var noteFile = stored.Kind{Limit: stored.LargeLimit, IsVolatile: true}

// Leave stores the note in the run directory, unless a change of its sources could go unnoticed.
func (n *Note) Leave(runDir string) error {
	if n.unsure {
		return nil
	}
	return noteFile.Write(fileIn(runDir), n)
}

// saysAbsent returns the note if it is about the configuration of a resource and says that a handler is absent, or
// else nil. It goes by urbdadm's link from the resource to its configuration.
func saysAbsent(runDir, resource, handler string) *Note {
	var n Note
	if noteFile.Read(fileIn(runDir), &n) != nil || !slices.Contains(n.Absent, handler) {
		return nil
	}
	if config, err := os.Readlink(statefile.ConfigLink.Path(runDir, resource)); err != nil || config != n.Config {
		return nil
	}
	return &n
}

// WasAbsent reports whether the configuration of a resource had no such handler when the note was left. sources are
// the files and folders of that configuration, which may have changed since.
func WasAbsent(runDir, resource, handler string) (sources []string, was bool) {
	n := saysAbsent(runDir, resource, handler)
	if n == nil {
		return nil, false
	}
	return slices.Collect(maps.Keys(n.Sources)), true
}

// Holds reports whether the configuration of a resource is known not to have a handler.
func Holds(runDir, resource, handler string) bool {
	n := saysAbsent(runDir, resource, handler)
	if n == nil {
		return false
	}
	if _, err := os.Lstat(statefile.RepairLock.Path(runDir, resource)); handler == beforeResyncTarget && !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	for path, was := range n.Sources {
		if is, err := stampOf(path); err != nil || is != was {
			return false
		}
	}
	return true
}
