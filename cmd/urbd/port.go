package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/health/logbook"
)

// This file makes sure that only one daemon runs, and binds the admin port: the netlink port at which urbdsetup reaches
// the daemon. Any user can bind a free netlink port. So the daemon never releases it, and serves its volumes even while
// another user's process has it. A term is one period of serving (daemon.go).

// enter makes this process the only daemon of its run directory and network namespace. The caller has to close lock. If
// taken is not nil, a process that is not root's has bound the admin port.
func (d *daemon) enter(ctl *control.Control) (lock *os.File, taken *netlink.PortTaken, err error) {
	if lock, err = lockRunDir(d.o.runDir); err != nil {
		return nil, nil, err
	}
	err = d.listen(ctl)
	if taken, ok := errors.AsType[*netlink.PortTaken](err); ok && taken.Stranger() {
		return lock, taken, nil
	}
	if err != nil {
		return nil, nil, errors.Join(err, lock.Close())
	}
	return lock, nil, nil
}

// answer serves the admin port until ctx ends.
func (d *daemon) answer(ctx context.Context, ctl *control.Control, taken *netlink.PortTaken) error {
	if taken != nil {
		if err := d.awaitPort(ctx, ctl, taken); err != nil {
			return err
		}
	}
	return ctl.Serve(ctx)
}

// listen makes ctl answer at the admin port. The process keeps the port over all its terms, and a successor inherits
// it, because any user could bind the port while it is free.
func (d *daemon) listen(ctl *control.Control) error {
	var err error
	if d.port != nil {
		err = ctl.ListenOn(d.port)
	} else if err = ctl.Listen(); err == nil {
		d.port, err = ctl.Port()
	}
	if err != nil {
		return err
	}
	lender, err := ctl.Lend(d.o.runDir)
	if d.lender != nil {
		_ = d.lender.Close() // This lender is from the previous term.
	}
	d.lender = lender
	if err != nil {
		d.log.Warn().Err(err).Msg("tools in other network namespaces cannot reach this daemon")
	}
	return nil
}

// portRetryInterval is how often the daemon tries to bind an admin port that another user's process has taken.
const portRetryInterval = 100 * time.Millisecond

// awaitPort waits until the admin port is free, and binds it. Meanwhile the resources are served, but nobody can
// administer them.
func (d *daemon) awaitPort(ctx context.Context, ctl *control.Control, taken *netlink.PortTaken) error {
	d.log.Error().EmbedObject(logbook.Note).Err(taken).
		Msg("urbdadm and urbdsetup cannot reach this daemon until that process, which is not root's, has ended")
	t := time.NewTicker(portRetryInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
		err := d.listen(ctl)
		if err == nil {
			d.log.Info().Msg("the admin port is free: in reach again")
			return nil
		}
		if taken, ok := errors.AsType[*netlink.PortTaken](err); ok && taken.PID != 0 && !taken.Stranger() {
			return err // Another daemon has the port. With a PID of 0, the owner may just be ending.
		}
	}
}

// lockName is the file that is locked. It stays, and so shows that a daemon has been here.
const lockName = "lock"

// lockRunDir makes sure that no other daemon serves the resources of the run directory. The lock ends when the file is
// closed or the process ends. It is a POSIX lock, so no child process inherits it.
func lockRunDir(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, lockName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	want := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_SETLK, &want); err != nil {
		has := unix.Flock_t{Type: unix.F_WRLCK}
		_ = unix.FcntlFlock(f.Fd(), unix.F_GETLK, &has) // The holder is needed only for the message.
		return nil, errors.Join(fmt.Errorf("%s is served by another urbd, process %d: stop it first (%w)", dir, has.Pid, err), f.Close())
	}
	return f, nil
}
