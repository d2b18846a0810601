package node

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
)

// A block device comes in two steps. prepare does all that can fail: the driver has
// the device and its engine fetches, but there is no disk yet. goLive makes the disk,
// which udev reads at once. A promotion that finds a device missing changes the role
// between them, and so writes what can't be taken back only when little can go wrong.

// show makes the block device of a volume: /dev/ublkbN with N the minor. If
// it fails, nothing is left.
func (r *resource) show(ctx context.Context, v *volume) error {
	if err := r.prepare(ctx, v); err != nil {
		return err
	}
	return r.goLive(ctx, v)
}

// prepare is the first step for a volume that has no device. If it fails, nothing is
// left.
func (r *resource) prepare(ctx context.Context, v *volume) error {
	ctl, err := r.n.controller(ctx)
	if err != nil {
		return err
	}
	r.pin(v, r.isPrimary() && !ctl.CanResize())
	st, err := r.showable(v)
	if err != nil {
		r.pin(v, false)
		return err
	}
	lim := shownLimits(&v.conf, &st.Limits)
	tag := newTag()
	info, err := ctl.Add(ctx, ublk.AddOptions{
		ID: int(v.minor), Queues: 1, Depth: r.n.cfg.Depth, MaxIOBytes: lim.BufBytes(largestIO(ctl, r.n.cfg.MaxIO)),
		Flags: recoverable, Wish: uapi.FUpdateSize, Tag: tag,
	})
	if err != nil {
		r.pin(v, false)
		return errors.Join(err, taken(ctx, ctl, v, err))
	}
	r.setDevice(v, &blockDevice{id: int(info.DevID), shape: r.shapeFor(v, st)}, tag)
	if err := r.equip(ctx, ctl, v, &info, lim); err != nil {
		return errors.Join(fmt.Errorf("volume %d: %w", v.number, err), r.withdraw(ctx, v))
	}
	return nil
}

// equip gives a device that was added its size, its limits and its server.
func (r *resource) equip(ctx context.Context, ctl driver, v *volume, info *uapi.DevInfo, lim ublk.Limits) error {
	if err := r.journal(); err != nil { // the next daemon has to know it before it is there
		return err
	}
	params, err := lim.Params(uint64(v.dev.shape.Size), info.MaxIOBufBytes)
	if err != nil {
		return err
	}
	if err := ctl.SetParams(ctx, v.dev.id, params); err != nil {
		return err
	}
	if err := r.serve(ctx, ctl, v, info); err != nil {
		return err
	}
	return r.publishName(v) // udev looks for it as soon as the disk is there
}

// goLive is the second step. If it fails, nothing is left.
func (r *resource) goLive(ctx context.Context, v *volume) error {
	err := r.startDisk(ctx, v)
	if err != nil {
		return errors.Join(fmt.Errorf("volume %d: %w", v.number, err), r.withdraw(ctx, v))
	}
	return nil
}

func (r *resource) startDisk(ctx context.Context, v *volume) error {
	ctl, err := r.n.controller(ctx)
	if err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	err = r.current().WhileServed(short, func(ctx context.Context) error { return ctl.Start(ctx, v.dev.id, os.Getpid()) })
	if err != nil {
		return err
	}
	if err := r.born(ctl, v); err != nil {
		return err
	}
	return r.updateSize(ctx, v) // a peer may have changed it since
}

// noDevice is the answer to who wants a block device that can't be made.
func noDevice(err error) control.Result {
	code := genl.ErrInvalidRequest
	switch {
	case errors.Is(err, unix.ENOMEM):
		code = genl.ErrNoMem
	case errors.Is(err, unix.EPERM):
		code = genl.ErrPerm
	case errors.Is(err, unix.EEXIST):
		code = genl.ErrMinorOrVolumeExists
	}
	return control.Fail(code, "no block device: %v", err)
}
