package node

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/ublk"
)

// A storage driver opens a volume to see whether it may use it, runs blkid, and runs mkfs if blkid
// finds nothing. DRBD stops it at the open. ublk cannot refuse an open, and blkid reports a disk that
// cannot be read as blank. If the peer lets go just then, as it does when a pod moves, mkfs would
// promote the node and destroy the data.
//
// The requests of mkfs cannot be told from those of mount, so the daemon goes by the program: after
// it has refused a read, the next mkfs does not promote the node. The driver's next try begins with
// blkid again, which then either sees the data or is refused again.

// blindFor is how long after a refused read the daemon refuses a mkfs. A storage driver may queue a mkfs behind
// others for minutes.
const blindFor = 10 * time.Minute

// blindFormat is what a Secondary remembers in order to refuse a mkfs that follows a refused read. The resource's
// mu guards it.
type blindFormat struct {
	refusedRead map[int]time.Time // When a read was last refused, by volume.
	// refused are the programs that were refused. They stay refused until they have ended, because
	// their last close writes what they have left in the page cache.
	refused []formatter
}

// formatter is a process that makes a file system.
type formatter struct {
	dir  string // Its folder in /proc.
	name string
}

func (f formatter) runs() bool {
	stat, err := os.ReadFile(filepath.Join(f.dir, "stat"))
	return err == nil && strings.Contains(string(stat), "("+f.name+") ") && !strings.Contains(string(stat), ") Z ")
}

func (r *resource) noteRefusedRead(vol int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.refusedIO.blind
	if b.refusedRead == nil {
		b.refusedRead = map[int]time.Time{}
	}
	b.refusedRead[vol] = time.Now()
}

func (r *resource) forgetRefusedReads() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refusedIO.blind = blindFormat{}
}

// refuseBlindFormat refuses a promotion while a program formats a volume that may have looked blank. The
// caller holds roleMu, so no two calls run at once.
func (r *resource) refuseBlindFormat() control.Result {
	r.mu.Lock()
	reads, refused := maps.Clone(r.refusedIO.blind.refusedRead), slices.Clone(r.refusedIO.blind.refused)
	r.mu.Unlock()
	refused = slices.DeleteFunc(refused, func(f formatter) bool { return !f.runs() })
	var spent []int
	for vol, when := range reads {
		if v := r.volumeByNumber(vol); v != nil && time.Since(when) < blindFor {
			if found := formatters(ublk.BlockPath(int(v.minor))); len(found) > 0 {
				refused, spent = append(refused, found...), append(spent, vol)
			}
		}
	}
	r.mu.Lock()
	r.refusedIO.blind.refused = refused
	maps.DeleteFunc(r.refusedIO.blind.refusedRead, func(vol int, when time.Time) bool {
		return slices.Contains(spent, vol) && when.Equal(reads[vol])
	})
	r.mu.Unlock()
	if len(refused) == 0 {
		return control.OK()
	}
	return control.Fail(genl.ErrInvalidRequest, "%s (pid %s) came after a read was refused, so the volume may have looked blank although it has data: "+
		"look at it again, and repeat the command if it is to be formatted", refused[0].name, filepath.Base(refused[0].dir))
}

// isFormatter reports whether the program with this name makes file systems.
func isFormatter(name string) bool {
	return strings.HasPrefix(name, "mkfs") || slices.Contains([]string{"mke2fs", "mkswap", "mkntfs", "mkdosfs"}, name)
}

// formatters returns the processes that make a file system and have a disk open, through any device node.
func formatters(disk string) (found []formatter) {
	var want unix.Stat_t
	if unix.Stat(disk, &want) != nil {
		return nil // The volume is a socket, whose open can be refused.
	}
	dirs, _ := filepath.Glob("/proc/[0-9]*") // Glob fails only for a malformed pattern.
	for _, dir := range dirs {
		comm, _ := os.ReadFile(filepath.Join(dir, "comm"))
		if name := strings.TrimSpace(string(comm)); isFormatter(name) && hasOpen(dir, want.Rdev) {
			found = append(found, formatter{dir, name})
		}
	}
	return found
}

// hasOpen reports whether a process has a block device open. It does not wait for the servers of network
// file systems.
func hasOpen(process string, device uint64) bool {
	fds, _ := os.ReadDir(filepath.Join(process, "fd"))
	return slices.ContainsFunc(fds, func(fd os.DirEntry) bool {
		var st unix.Statx_t
		err := unix.Statx(unix.AT_FDCWD, fmt.Sprintf("%s/fd/%s", process, fd.Name()), unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st)
		return err == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && unix.Mkdev(st.Rdev_major, st.Rdev_minor) == device
	})
}
