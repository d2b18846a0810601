package frontend

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/control/node/openers"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/queue"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// kernel is the Driver of ublk block devices.
type kernel struct {
	*ublk.Controller
	features ublk.Features
	self     string // The program that runs the helper processes.
	users    *openers.Tracker
	log      zerolog.Logger
}

// OpenKernel loads the ublk module and opens its control device. self is the daemon's program, which also
// runs the helper processes. The error wraps ublk.ErrNoDriver if this machine has no ublk.
func OpenKernel(ctx context.Context, self string, log zerolog.Logger) (Driver, error) {
	if err := ublk.LoadDriver(ctx); err != nil {
		return nil, err
	}
	c, err := ublk.NewController()
	if err != nil {
		return nil, err
	}
	k := &kernel{Controller: c, self: self, log: log}
	if k.features, err = c.Features(ctx); err != nil {
		_ = c.Close() // The first error is the one that counts.
		return nil, err
	}
	k.users = openers.New(func() *exec.Cmd { return k.helperCommand("ask-disks") })
	log.Info().Stringer("features", k.features).Msg("ublk driver")
	return k, nil
}

func (k *kernel) Close() error { return errors.Join(k.users.Close(), k.Controller.Close()) }

func (k *kernel) CanResize() bool { return k.features.Has(uapi.FUpdateSize) }

func (k *kernel) Open(ctx context.Context, info *uapi.DevInfo) (engine.OpenQueue, func(), error) {
	fd, err := ublk.OpenChar(ctx, int(info.DevID))
	if err != nil {
		return nil, nil, err
	}
	cfg := queue.Config{CharFD: fd, Depth: info.QueueDepth, MaxIOBytes: int(info.MaxIOBufBytes)}
	trap := k.users.NewTrap(int(info.DevID))
	open := func(r *uring.Ring, ev engine.QueueEvents) (q engine.Queue, err error) {
		fetch := bind.QueueBehind(cfg, func(sink queue.Sink) queue.Sink { return trap.Before(sink, ev.(openers.Engine)) })
		err = ublk.Untrusted(func() error { q, err = fetch(r, ev); return err })
		return q, err
	}
	open, discard := OpenOnce(open, func() { _ = unix.Close(fd) }) // Nothing was written that a failed close could lose.
	return open, discard, nil
}

// ioTimeout is the request timer of a device. Kernels before 6.16 need that timer to notice that a server
// has died while it held all tags.
const ioTimeout = 300 * time.Millisecond

func (k *kernel) WentLive(id int) (major, minor uint32, err error) {
	if d, err := ublk.IOTimeout(id); err != nil || d != ioTimeout {
		go k.tune(id)
	}
	k.users.Live(id)
	k.link(id)
	return ublk.KernelNumbers(id)
}

// tune has a helper process make the settings that last as long as the device. The request timer is set last, so
// its value tells WentLive whether all settings have been made. For each setting the kernel waits until the
// requests in flight have ended.
func (k *kernel) tune(id int) {
	cmd := exec.Command(k.self, "tune-disk", strconv.Itoa(id), ioTimeout.String())
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		k.log.Warn().Err(err).Int("device", id).Msg("requests may be sorted here and at the disk below; if this daemon dies under load its successor may have to wait half a minute")
	}
}

func (k *kernel) Stop(ctx context.Context, id int) error {
	_, done := k.users.BeginHelper(id) // The Tracker must not open the device for an inquiry while it is being stopped.
	defer done()
	k.users.Stopping(id)
	err := k.Controller.Stop(ctx, id)
	if err == nil {
		k.users.Forget(id)
	}
	return err
}

func (k *kernel) Announce(id int) error { return ublk.Announce(id) }

// readOnlyStall is how long the helper that sets the read-only flag of a device may make no progress with its page cache.
const readOnlyStall = 10 * time.Second

func (k *kernel) SetReadOnly(ctx context.Context, id int, readOnly bool) error {
	if readOnly {
		return k.runHelper(ctx, "read-only-disk", id, readOnlyStall)
	}
	return k.runHelper(ctx, "read-write-disk", id, readOnlyStall)
}

func (k *kernel) IsReadOnly(id int) bool { return ublk.IsReadOnly(id) }
