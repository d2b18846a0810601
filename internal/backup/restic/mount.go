package restic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/proc/program"
)

// A mount is a running "restic mount". It has been unmounted lazily, so it ends when its root is closed, also after a kill.
type mount struct {
	root  *os.File // It is the folder of one snapshot.
	stop  context.CancelFunc
	ended chan struct{}
	err   error // It says why restic has ended, once ended is closed.

	waiters atomic.Int32 // It counts the start and the reads that wait for restic. Without any, restic has no timeout.
}

// findFusermount knows both names, because only some distributions give the program of FUSE 3 the old one too.
func findFusermount() (string, error) {
	if path, err := exec.LookPath("fusermount3"); err == nil {
		return path, nil
	}
	return exec.LookPath("fusermount")
}

// mountData mounts the data of a backup. ctx bounds only the start.
func (r *Repository) mountData(ctx context.Context, s *backup) (_ *mount, err error) {
	fusermount, err := findFusermount()
	if err != nil {
		return nil, errors.New("restic needs the program fusermount to read a backup. Install the package fuse3")
	}
	point, err := os.MkdirTemp("", "urbd-restic-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(point)
	lifetime, stop := context.WithCancel(context.WithoutCancel(ctx))
	m := &mount{stop: stop, ended: make(chan struct{})}
	m.waiters.Add(1)
	defer m.waiters.Add(-1)
	defer context.AfterFunc(ctx, stop)() // Only the end of restic ends a system call that waits for it.
	isIdle := func() bool { return m.waiters.Load() == 0 }
	go func() {
		defer close(m.ended)
		m.err = r.do(lifetime, &run{args: []string{"mount", "--no-lock", "--quiet", "--tag", dataTag + s.key, point}, isIdle: isIdle})
	}()
	// O_PATH keeps Go's poller away from the folder.
	fd := -1
	for err == nil && fd < 0 {
		select {
		case <-m.ended:
			err = cmp.Or(m.err, errors.New("'restic mount' has ended without a word. Repeat the command"))
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-time.After(20 * time.Millisecond):
			if _, notYet := os.Stat(point + "/ids"); notYet == nil {
				if fd, err = unix.Open(fmt.Sprintf("%s/ids/%.8s", point, s.data.ID), unix.O_PATH|unix.O_CLOEXEC, 0); err != nil {
					err = fmt.Errorf("'restic mount' does not show the backup %s: %w. It may have been removed just now", s.Name(), err)
				}
			}
		}
	}
	detached := program.Run(context.WithoutCancel(ctx), fusermount, "-u", "-z", point)
	if fd >= 0 {
		m.root = os.NewFile(uintptr(fd), point)
	}
	if err = cmp.Or(err, detached); err != nil {
		return nil, cmp.Or(m.close(), context.Cause(ctx), err)
	}
	return m, nil
}

// readFile fills data from a file. It fails once the mount is closed.
func (m *mount) readFile(path string, data []byte) error {
	m.waiters.Add(1)
	defer m.waiters.Add(-1)
	raw, err := m.root.SyscallConn()
	if err != nil {
		return err
	}
	var fd int
	if closed := raw.Control(func(root uintptr) { fd, err = unix.Openat(int(root), path, unix.O_RDONLY|unix.O_CLOEXEC, 0) }); closed != nil || err != nil {
		return cmp.Or(closed, err)
	}
	file := os.NewFile(uintptr(fd), path)
	defer file.Close()
	_, err = io.ReadFull(file, data)
	return err
}

// close ends restic. It returns an error only if restic had timed out.
func (m *mount) close() error {
	m.stop()
	if m.root != nil {
		m.root.Close()
	}
	<-m.ended
	if errors.Is(m.err, errTimeout) {
		return m.err
	}
	return nil
}
