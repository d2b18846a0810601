package ublk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// CharPath is the data channel of device id.
func CharPath(id int) string { return fmt.Sprintf("/dev/ublkc%d", id) }

// BlockPath is the disk of device id.
func BlockPath(id int) string { return fmt.Sprintf("/dev/ublkb%d", id) }

// LoadDriver runs modprobe for the driver and waits until /dev/ublk-control is
// there: opening a node does not load it.
func LoadDriver(ctx context.Context) error {
	if _, err := os.Stat(controlPath); err == nil {
		return nil
	}
	out, err := exec.CommandContext(ctx, "modprobe", "ublk_drv").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: modprobe ublk_drv: %w: %s", ErrNoDriver, err, strings.TrimSpace(string(out)))
	}
	return retry(ctx, func() (bool, error) {
		_, err := os.Stat(controlPath)
		return err == nil, err
	})
}

// openRetry is how often an open that may succeed in a moment is tried again.
const openRetry = 2 * time.Millisecond

// retry calls try until it is done, or ctx ends: then its last error counts.
func retry(ctx context.Context, try func() (done bool, err error)) error {
	t := time.NewTicker(openRetry)
	defer t.Stop()
	for {
		done, err := try()
		if done {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", err, ctx.Err())
		case <-t.C:
		}
	}
}

// openTimeout is how long udev may take to create the node, or a scanner to close it.
const openTimeout = 2 * time.Second

// OpenChar opens /dev/ublkcN, which has one opener at a time. A node that is
// missing or busy is tried again for two seconds.
func OpenChar(ctx context.Context, id int) (fd int, err error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	err = retry(ctx, func() (bool, error) {
		fd, err = unix.Open(CharPath(id), unix.O_RDWR|unix.O_CLOEXEC, 0)
		switch err {
		case unix.ENOENT, unix.EBUSY, unix.EACCES, unix.EINTR:
			return false, err
		}
		return true, err
	})
	if err != nil {
		return -1, fmt.Errorf("ublk: open %s: %w", CharPath(id), err)
	}
	return fd, nil
}

// ThreadGone waits until a thread of this process has ended. A thread that has served a queue must end before its ring
// is closed while the device is live.
//
// The driver of Linux 6.12 checks only once which requests a dying server holds. A request that is on its way to the
// thread at that moment is still delivered if the thread lives, and is then lost. The driver waits for it for ever, and
// so do START_USER_RECOVERY and STOP_DEV.
//
// A thread ends with its goroutine, if that was locked to it and it is not the main thread.
func ThreadGone(ctx context.Context, tid int) error {
	err := retry(ctx, func() (bool, error) {
		if _, err := os.Stat(fmt.Sprintf("/proc/self/task/%d", tid)); errors.Is(err, os.ErrNotExist) {
			return true, nil
		}
		return false, unix.EBUSY
	})
	if err != nil {
		return fmt.Errorf("ublk: end of thread %d: %w", tid, err)
	}
	return nil
}

// SetIOTimeout sets the disk's request timeout. That timeout fails no request while the server's thread lives. Kernels
// before 6.16 need a short one (200 to 500 ms) to notice that a server has died while it held all tags. The setting
// lasts as long as the disk, also across recoveries.
//
// The kernel first waits for the requests in flight (queue_attr_store freezes the queue), and cannot be interrupted in
// that. So a server must call this from another process. If the server died meanwhile, its own waiting thread would
// keep the next server from taking over.
func SetIOTimeout(id int, d time.Duration) error {
	if err := os.WriteFile(ioTimeoutPath(id), strconv.AppendInt(nil, d.Milliseconds(), 10), 0); err != nil {
		return fmt.Errorf("ublk: request timer of device %d: %w", id, err)
	}
	return nil
}

// IOTimeout returns the disk's request timer.
func IOTimeout(id int) (time.Duration, error) {
	b, err := os.ReadFile(ioTimeoutPath(id))
	if err != nil {
		return 0, fmt.Errorf("ublk: request timer of device %d: %w", id, err)
	}
	ms, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("ublk: request timer of device %d: %w", id, err)
	}
	return time.Duration(ms) * time.Millisecond, nil
}

func ioTimeoutPath(id int) string { return fmt.Sprintf("/sys/block/ublkb%d/queue/io_timeout", id) }

// SetScheduler sets the disk's I/O scheduler. The kernel gives mq-deadline to a disk with one queue, but the disks
// below ours have schedulers of their own. The setting lasts as long as the disk, and waits for requests as
// SetIOTimeout does.
func SetScheduler(id int, name string) error {
	path := fmt.Sprintf("/sys/block/ublkb%d/queue/scheduler", id)
	if err := os.WriteFile(path, []byte(name), 0); err != nil {
		return fmt.Errorf("ublk: I/O scheduler %s of device %d: %w", name, id, err)
	}
	return nil
}

// List returns the ids of all devices of this machine, live or not, ours or not.
func List() ([]int, error) { return list("/sys/class/ublk-char") }

func list(dir string) ([]int, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil // the class comes with the driver
	}
	if err != nil {
		return nil, fmt.Errorf("ublk: list devices: %w", err)
	}
	var ids []int
	for _, e := range entries {
		if n, ok := strings.CutPrefix(filepath.Base(e.Name()), "ublkc"); ok {
			if id, err := strconv.Atoi(n); err == nil {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return ids, nil
}
