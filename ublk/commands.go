package ublk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uapi"
)

// AnyID lets ADD_DEV choose the lowest free id.
const AnyID = -1

// AddOptions describe a new device.
type AddOptions struct {
	ID         int    // AnyID, or the N of /dev/ublkbN
	Queues     uint16 // hardware queues; the kernel caps them at the number of CPUs
	Depth      uint16 // requests per queue
	MaxIOBytes uint32 // largest request, rounded down to a page
	Flags      uint64 // The uapi.F* features that are required. Add fails if one is not granted.
	Wish       uint64 // The uapi.F* features that are asked for only if the driver knows them.
	Tag        uint64 // A value of ours that the driver stores as ublksrv_flags. A later server recognises the device by it.
}

// Add creates a device, which has no disk yet. The caller has to go by the result, which has the id, and may have fewer
// queues, less depth, smaller buffers and fewer flags than were asked for.
func (c *Controller) Add(ctx context.Context, o AddOptions) (uapi.DevInfo, error) {
	f, err := c.Features(ctx)
	if err != nil {
		return uapi.DevInfo{}, err
	}
	if err := f.Need(o.Flags); err != nil {
		return uapi.DevInfo{}, fmt.Errorf("ublk: add device: %w", err)
	}
	want := o.Flags | o.Wish&f.Mask
	if err := checkRecoveryFlags(want); err != nil {
		return uapi.DevInfo{}, err
	}
	info := uapi.DevInfo{
		NrHWQueues: o.Queues, QueueDepth: o.Depth, MaxIOBufBytes: o.MaxIOBytes,
		DevID: devID(o.ID), SrvPID: -1, Flags: want, SrvFlags: o.Tag,
	}
	cmd := uapi.CtrlCmd{DevID: info.DevID, QueueID: uapi.NoQueue}
	if err := c.do(ctx, uapi.CmdAddDev, cmd, bytesOf(&info)); err != nil {
		return uapi.DevInfo{}, err
	}
	if missing := o.Flags &^ info.Flags; missing != 0 {
		err := fmt.Errorf("ublk: add device: %w: %s not granted", ErrUnsupported, FlagNames(missing))
		return uapi.DevInfo{}, errors.Join(err, c.Delete(ctx, int(info.DevID)))
	}
	return info, nil
}

// checkRecoveryFlags refuses the combinations of flags that Linux refuses from 6.13 on. Older kernels accept and
// misinterpret them.
func checkRecoveryFlags(flags uint64) error {
	const r, reissue, failIO = uapi.FUserRecovery, uapi.FUserRecoveryReissue, uapi.FUserRecoveryFailIO
	switch flags & (r | reissue | failIO) {
	case 0, r, r | reissue, r | failIO:
		return nil
	}
	return fmt.Errorf("ublk: add device: flags %s do not go together", FlagNames(flags))
}

func devID(id int) uint32 {
	if id == AnyID {
		return uapi.AnyDev
	}
	return uint32(id)
}

// forDev is a command about device id.
func forDev(id int, data uint64) uapi.CtrlCmd {
	return uapi.CtrlCmd{DevID: uint32(id), QueueID: uapi.NoQueue, Data: data}
}

// bytesOf is the memory of v.
func bytesOf[T any](v *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v))
}

// Info returns what the driver knows of device id; ENODEV if there is none.
func (c *Controller) Info(ctx context.Context, id int) (uapi.DevInfo, error) {
	var info uapi.DevInfo
	err := c.do(ctx, uapi.CmdGetDevInfo, forDev(id, 0), bytesOf(&info))
	return info, err
}

// SetParams sets size, limits and attributes before Start. An invalid group
// leaves the device without any parameters.
func (c *Controller) SetParams(ctx context.Context, id int, p uapi.Params) error {
	p.Len = uint32(unsafe.Sizeof(p))
	p.Types &^= uapi.ParamTypeDevt // This group is read-only, and the driver refuses to set it.
	return c.do(ctx, uapi.CmdSetParams, forDev(id, 0), bytesOf(&p))
}

// Start creates the disk. The queues must be served meanwhile, because the command waits until every tag is fetched,
// and kernels before 6.19 read the partition table during it. pid is the process that has opened /dev/ublkcN.
func (c *Controller) Start(ctx context.Context, id, pid int) error {
	return c.do(ctx, uapi.CmdStartDev, forDev(id, uint64(pid)), nil)
}

// Stop removes the disk, whoever has it open. The queues must be served until they are drained. The kernel writes dirty
// pages back first, except for a recoverable device. Those of a recoverable device are lost, unless ClaimDisk has
// written them back.
func (c *Controller) Stop(ctx context.Context, id int) error {
	return c.do(ctx, uapi.CmdStopDev, forDev(id, 0), nil)
}

// Delete removes the device, stopping it first if need be. It returns when the
// last reference is gone: the server's (descriptor, mapping, ring), and that of
// everybody who still has the dead disk open.
func (c *Controller) Delete(ctx context.Context, id int) error {
	return c.do(ctx, uapi.CmdDelDev, forDev(id, 0), nil)
}

// DeleteAsync is Delete that does not wait for the last reference; the id is
// taken until then. Linux 6.8 lacks the command: see DeleteWithoutWaiting.
func (c *Controller) DeleteAsync(ctx context.Context, id int) error {
	return c.do(ctx, uapi.CmdDelDevAsync, forDev(id, 0), nil)
}

// recoveryRetry is how often StartRecovery checks whether the old server is gone.
const recoveryRetry = 5 * time.Millisecond

// StartRecovery begins to take over a device whose server is gone, waiting for
// as long as ctx allows while the old server still holds it.
func (c *Controller) StartRecovery(ctx context.Context, id int) error {
	t := time.NewTicker(recoveryRetry) // the driver has no event for it
	defer t.Stop()
	var busy error
	for {
		err := c.startRecovery(ctx, id)
		switch {
		case errors.Is(err, unix.EBUSY):
			busy = err
		case err != nil && busy != nil && ctx.Err() != nil:
			return fmt.Errorf("%w: %w", busy, err) // ctx ended in a last try
		default:
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", busy, ctx.Err())
		case <-t.C:
		}
	}
}

// startRecovery makes one attempt.
//
// In Linux 6.12, the worker that quiesces the device (ublk_quiesce_work_fn) releases the device's mutex and then
// cancels all commands of the device that it finds. If START_USER_RECOVERY resets the device meanwhile, the worker
// finds no command where it expects one, or finds those of the next server. The kernel then panics, or uses freed
// memory. So startRecovery waits for the kernel's workers before the command, and again after it, because the work may
// have been queued twice.
func (c *Controller) startRecovery(ctx context.Context, id int) error {
	info, err := c.Info(ctx, id)
	if err == nil && info.State == uapi.DevLive && info.Flags&uapi.FUserRecovery != 0 {
		return fmt.Errorf("ublk: START_USER_RECOVERY of device %d: %w: its server is not gone", id, unix.EBUSY)
	}
	awaitWorkers()
	defer awaitWorkers()
	return c.do(ctx, uapi.CmdStartUserRecovery, forDev(id, 0), nil)
}

// awaitWorkers waits until the kernel's shared workers have finished their current work. Reading this file
// (vmstat_refresh) queues work on each CPU and waits for it, and a CPU's workers take up nothing new before the running
// work is done.
func awaitWorkers() {
	_, _ = os.ReadFile("/proc/sys/vm/stat_refresh") // Without the file the race remains, but it is rare.
}

// EndRecovery makes the device live again. It waits until every tag is fetched. The requests that have waited, and
// those that the dead server had, are then delivered at once. Kernels after 6.12 deliver new requests even earlier, as
// soon as every tag is fetched.
func (c *Controller) EndRecovery(ctx context.Context, id, pid int) error {
	return c.do(ctx, uapi.CmdEndUserRecovery, forDev(id, uint64(pid)), nil)
}

// UpdateSize resizes a live disk (kernel 6.16). sectors: 512 bytes.
func (c *Controller) UpdateSize(ctx context.Context, id int, sectors uint64) error {
	return c.optional(ctx, uapi.FUpdateSize, uapi.CmdUpdateSize, forDev(id, sectors))
}

// optional sends a command that came with a feature flag.
func (c *Controller) optional(ctx context.Context, flag uint64, op uapi.CmdOp, cmd uapi.CtrlCmd) error {
	f, err := c.Features(ctx)
	if err != nil {
		return err
	}
	if err := f.Need(flag); err != nil {
		return fmt.Errorf("ublk: %s of device %d: %w", commandName(op), cmd.DevID, err)
	}
	return c.do(ctx, op, cmd, nil)
}
