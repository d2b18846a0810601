package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/ublk"
)

// Before a block device is removed or its node is demoted, its page cache is written out. A stall is
// how long that may make no progress, and a limit is how long it may take in all.
//
// writeStall is longer than the wait for a hanging peer (timeout times ko-count). suspendedStall
// applies where only an administrator can let I/O go on. writeLimit ends before urbdadm gives up on
// the command, which it does after ten minutes.
const (
	writeStall     = 60 * time.Second
	suspendedStall = 10 * time.Second
	writeLimit     = 9 * time.Minute
	// These two apply to a demotion with --force.
	forcedStall = 5 * time.Second
	forcedLimit = 30 * time.Second
)

var errSlow = fmt.Errorf("not all of it was written within %v", writeLimit)

func (r *resource) writeStallTimeout() time.Duration {
	if s := r.status(); s.SuspUser || s.SuspNoData {
		return suspendedStall
	}
	return writeStall
}

// claimDevices has helper processes hold the block devices of vols exclusively, after all that
// applications wrote has been written out. If that fails, nothing has changed, and the error says who
// uses a device or what the writing waits for.
func (r *resource) claimDevices(ctx context.Context, vols []*volume, timeout time.Duration) (release func() error, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, writeLimit, errSlow)
	defer cancel()
	ctx, cancel = whileServed(ctx, r.currentEngine(), forever)
	defer cancel()
	driver := frontend.Driver(nil)
	var held []func() error
	release = func() error {
		var errs []error
		for _, f := range held {
			errs = append(errs, f())
		}
		return errors.Join(errs...)
	}
	for _, v := range vols {
		if v.dev == nil {
			continue
		}
		if driver == nil {
			if driver, err = r.n.ensureDriver(ctx); err != nil {
				return nil, err
			}
		}
		if _, err := driver.Info(ctx, v.dev.id); errors.Is(err, unix.ENODEV) {
			continue // Another program has deleted the device.
		}
		f, err := driver.Claim(ctx, v.dev.id, timeout)
		if err != nil {
			return nil, errors.Join(r.explainStall(v, err, timeout), release())
		}
		held = append(held, f)
	}
	return release, nil
}

// stalledError says what the writing of a page cache waits for.
type stalledError struct{ error }

func (r *resource) explainStall(v *volume, err error, timeout time.Duration) error {
	if !errors.Is(err, frontend.ErrStalled) {
		return err
	}
	return &stalledError{fmt.Errorf("%s has data to write, and for %v nothing was written: %s", ublk.BlockPath(v.dev.id), timeout, r.whatIOWaitsFor(v))}
}

// writeOut writes out the page cache of the block devices, as far as that is possible. It does nothing
// while I/O is suspended, unless only quorum is missing, which may come back within forcedStall.
func (r *resource) writeOut(ctx context.Context) error {
	if s := r.status(); s.SuspUser || s.SuspNoData || s.SuspFencing {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, forcedLimit, fmt.Errorf("not all of it was written within %v", forcedLimit))
	defer cancel()
	ctx, cancel = whileServed(ctx, r.currentEngine(), forcedLimit)
	defer cancel()
	var errs []error
	for _, v := range r.volumeList() {
		if v.dev == nil || !v.dev.live {
			continue
		}
		driver, err := r.n.ensureDriver(ctx)
		if err == nil {
			err = r.explainStall(v, driver.WriteOut(ctx, v.dev.id, forcedStall), forcedStall)
		}
		errs = appendError(errs, err)
	}
	return errors.Join(errs...)
}

// whatIOWaitsFor says what the I/O of a volume waits for, and which command would end that.
func (r *resource) whatIOWaitsFor(v *volume) string {
	s := r.status()
	var why []string
	if s.SuspUser {
		why = append(why, "I/O is suspended (resume-io)")
	}
	if s.SuspNoData {
		why = append(why, "I/O is suspended until there is a disk with good data (attach, or connect)")
	}
	if s.SuspFencing {
		why = append(why, "I/O is suspended until the peer is fenced (outdate it there, then resume-io)")
	}
	if s.SuspQuorum {
		why = append(why, "I/O is suspended until this node has quorum (connect its peers; secondary --force gives the data up)")
	}
	for _, c := range s.Conns {
		if c.State >= state.Connected && c.APInFlight > 0 {
			why = append(why, r.peerName(uint32(c.Peer))+" does not answer (disconnect)")
		}
	}
	for _, d := range s.Devices {
		if d.Vol == int(v.number) && d.LowerPend > 0 {
			why = append(why, "the backing device does not answer (detach --force)")
		}
	}
	if len(why) == 0 {
		why = append(why, "it is not known why")
	}
	return strings.Join(why, "; ")
}

// refusedDemotion turns an error of claimDevices into a refusal. The refusal names each user of the device
// on a line of its own, in DRBD's words, or says why the page cache could not be written.
func (r *resource) refusedDemotion(err error) control.Result {
	busy, isBusy := errors.AsType[*ublk.BusyError](err)
	_, isUnwritten := errors.AsType[*ublk.UnwrittenError](err)
	_, isStalled := errors.AsType[*stalledError](err)
	switch {
	case isStalled, errors.Is(err, errSlow):
		return control.Fail(genl.SSTimeout, "%v. Nothing was changed", err)
	case isUnwritten:
		return control.Fail(genl.SSInterrupted, "%v. Write it again, or repeat the command to go on without it", err)
	case !isBusy:
		return control.Fail(genl.SSDeviceInUse, "%v", err)
	}
	res := control.Code(genl.SSDeviceInUse)
	for _, h := range busy.Holders {
		line := fmt.Sprintf("%s opened by %s (pid %d)", busy.Path, h.Comm, h.PID)
		if !h.Since.IsZero() {
			line += " at " + h.Since.UTC().Format("2006-01-02 15:04:05.000")
		}
		if h.How != "open" {
			line += ", " + h.How
		}
		res.Info = append(res.Info, line)
	}
	return res
}
