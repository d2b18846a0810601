package openers

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/proc/procfs"
)

// This file follows the opens and closes of the disks' nodes in /dev with fanotify, which unlike inotify names the
// process. It reports nothing of a node that a container has made, or of a user inside the kernel.

// newEvents returns a fanotify descriptor, or -1 if fanotify is not available. Events name the node by its handle,
// because the kernel would otherwise open the disk for us.
func newEvents() int {
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_REPORT_FID|unix.FAN_NONBLOCK|unix.FAN_CLOEXEC, unix.O_RDONLY)
	if err != nil {
		return -1
	}
	return fd
}

// watch subscribes to the events of a disk's node, unless that is done already. It returns false if there is no node.
// The caller holds mu.
func (t *Tracker) watch(d *disk) bool {
	var st unix.Stat_t
	if unix.Stat(d.path, &st) != nil {
		return false
	}
	if st.Ino == d.inode && st.Rdev == d.dev {
		return true
	}
	delete(t.byHandle, d.handle)
	d.inode, d.dev, d.handle, d.openers, d.unsure = st.Ino, st.Rdev, "", map[int]*opener{}, true
	handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, d.path, 0)
	if err == nil && unix.FanotifyMark(t.events, unix.FAN_MARK_ADD, unix.FAN_OPEN|unix.FAN_CLOSE, unix.AT_FDCWD, d.path) == nil {
		d.handle = string(handle.Bytes())
		t.byHandle[d.handle] = d
	}
	return true
}

// Offsets in struct fanotify_event_metadata, and in the struct fanotify_event_info_fid after it.
const (
	eventMask   = 8
	eventPID    = 20
	handleBytes = 24 + 12
	handleStart = 24 + 20
)

// takeEvents reads all events that are there. The caller holds mu.
func (t *Tracker) takeEvents() {
	var buf [4096]byte
	for t.events >= 0 {
		n, err := unix.Read(t.events, buf[:])
		if n <= 0 && err != unix.EINTR {
			return
		}
		for b := buf[:max(n, 0)]; len(b) > 0; b = b[binary.NativeEndian.Uint32(b):] {
			mask, pid := binary.NativeEndian.Uint64(b[eventMask:]), int(int32(binary.NativeEndian.Uint32(b[eventPID:])))
			if mask&unix.FAN_Q_OVERFLOW != 0 {
				t.invalidateAll()
				continue
			}
			handle := b[handleStart:][:binary.NativeEndian.Uint32(b[handleBytes:])]
			if d := t.byHandle[string(handle)]; d != nil {
				t.onEvent(d, pid, mask)
			}
		}
	}
}

// maxOpeners is how many openers of a disk are remembered before those that have gone are dropped.
const maxOpeners = 64

// onEvent records that a process has opened or closed a disk. pid is 0 for a process outside our pid namespace. The
// daemon's children are its helpers, and do not count as users.
func (t *Tracker) onEvent(d *disk, pid int, mask uint64) {
	process, exists := procfs.ProcessOf(pid)
	if process.Parent == os.Getpid() {
		return
	}
	d.unsure = true
	t.markChanged()
	if mask&unix.FAN_OPEN != 0 && exists {
		if len(d.openers) >= maxOpeners && len(d.openers)%maxOpeners == 0 {
			d.refreshUsers()
		}
		d.openers[pid] = &opener{pid: pid, name: process.Name, openedAt: time.Now()}
	}
	if o := d.openers[pid]; o != nil && mask&unix.FAN_CLOSE != 0 {
		o.closed = true
	}
}

// eventBatchDelay is how long events pile up, so that a program that opens a disk in a loop does not keep
// a CPU busy.
const eventBatchDelay = 5 * time.Millisecond

// Follow signals Changed as soon as a disk's node is opened or closed, or the mounts of our namespace change. It
// returns when ctx ends, which must be before Close.
func (t *Tracker) Follow(ctx context.Context) error {
	mounts, err := unix.Open("/proc/self/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("watch mounts: %w", err)
	}
	defer unix.Close(mounts)
	var end [2]int
	if err := unix.Pipe2(end[:], unix.O_CLOEXEC); err != nil {
		return fmt.Errorf("watch mounts: %w", err)
	}
	defer unix.Close(end[0])
	context.AfterFunc(ctx, func() { _ = unix.Close(end[1]) })
	t.mu.Lock()
	fds := []unix.PollFd{{Fd: int32(mounts), Events: unix.POLLPRI}, {Fd: int32(t.events), Events: unix.POLLIN}, {Fd: int32(end[0])}}
	t.mu.Unlock()
	for ctx.Err() == nil {
		if _, err := unix.Poll(fds, -1); err != nil && err != unix.EINTR {
			return fmt.Errorf("wait for opens and mounts: %w", err)
		}
		t.mu.Lock()
		t.takeEvents()
		if fds[0].Revents != 0 {
			for _, d := range t.disks {
				d.unsure = d.unsure || d.open // The user may have been a mount that came and went between two refreshes.
			}
			t.markChanged()
		}
		t.mu.Unlock()
		time.Sleep(eventBatchDelay)
	}
	return nil
}
