package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// This file gives a volume its two devices, and takes them away. The queue is the block device that applications use,
// through ublk or NBD. The disk is the backing device. The daemon calls these methods from its own goroutines, and they
// do their work on the engine's thread. A tag is one of the slots in which a queue delivers requests.

const errnoIO = int32(unix.EIO)

// giveBackAfter is how long a block device must be idle before its memory is returned to the system.
const giveBackAfter = int64(30 * time.Second)

// OpenQueue makes the queue of a volume and fetches its tags. It is called on the engine's thread, which
// thereby becomes the queue's daemon task.
type OpenQueue func(r *uring.Ring, ev QueueEvents) (Queue, error)

// OpenDisk makes the disk of a volume on the engine's thread.
type OpenDisk func(r *uring.Ring, ev DiskEvents) (Disk, error)

// AttachQueue gives a volume its block device. When it returns, all tags are
// fetched, or about to be: START_DEV may be sent.
func (e *Engine) AttachQueue(ctx context.Context, vol uint16, open OpenQueue) error {
	return e.runOnThread(ctx, func() error {
		v := e.anyVolume(vol)
		if v.queue != nil {
			return fmt.Errorf("volume %d has a block device already", vol)
		}
		q, err := open(e.ring, v)
		if err != nil {
			return err
		}
		v.queue, v.queueErr = q, nil
		e.listIdlers()
		v.lastRequestAt, v.isMemoryReleased = e.now, true
		return nil
	})
}

// DetachQueue waits until the kernel has taken back all tags of the block device, and then closes the queue.
// The caller brings that about by sending STOP_DEV. The result includes any error that the queue has
// reported.
func (e *Engine) DetachQueue(ctx context.Context, vol uint16) error {
	err, failed := call(ctx, e, func(reply chan<- error) {
		v := e.anyVolume(vol)
		if v.queue == nil {
			reply <- v.queueErr
			return
		}
		v.drained = func(err error) { reply <- err }
	})
	return errors.Join(err, failed)
}

// closeQueue closes a drained queue, and tells the caller of DetachQueue if there is one.
func (v *volume) closeQueue(err error) {
	err = errors.Join(err, v.queue.Close())
	v.queue, v.queueErr = nil, err
	v.e.listIdlers()
	if v.drained != nil {
		v.drained(err)
		v.drained = nil
	}
}

// AttachDisk gives a volume its backing device. The caller tells the core afterwards, with CmdAttach.
func (e *Engine) AttachDisk(ctx context.Context, vol uint16, open OpenDisk) error {
	return e.attachDisk(ctx, vol, open, false)
}

func (e *Engine) attachDisk(ctx context.Context, vol uint16, open OpenDisk, isReattaching bool) error {
	return e.runOnThread(ctx, func() error {
		v := e.anyVolume(vol)
		if v.disk != nil {
			return fmt.Errorf("volume %d has a disk already", vol)
		}
		d, err := open(e.ring, v)
		if err == nil {
			v.disk, v.reported = d, 0
			v.hang.isReattaching, v.hang.wasLeftBehind = isReattaching, false
		}
		return err
	})
}

// DetachDisk waits until nothing is in flight on the backing device of a volume, and takes the device off
// the volume. The core must have stopped using it before, after CmdDetach or by its own decision.
//
// A disk that was given up is taken off at once, so that another one can be attached. If it still has I/O in
// flight, the error is a *Hanging.
func (e *Engine) DetachDisk(ctx context.Context, vol uint16) error {
	err, failed := call(ctx, e, func(reply chan<- error) { e.anyVolume(vol).takeOff(reply) })
	return errors.Join(err, failed)
}

func (v *volume) takeOff(reply chan<- error) {
	v.loseTrack("was detached")
	v.closeRegions()
	lost, is := v.disk.(*lostDisk)
	switch {
	case v.disk == nil:
		reply <- nil
	case v.disk.InFlight() == 0:
		err := errors.Join(v.endChecksums(), v.disk.Close())
		v.disk = nil
		reply <- err
	case is:
		v.disk = nil
		reply <- lost.leave()
	default:
		v.idle = func() { v.takeOff(reply) }
	}
}

// runOnThread runs f on the engine's thread.
func (e *Engine) runOnThread(ctx context.Context, f func() error) error {
	err, failed := call(ctx, e, func(reply chan<- error) { reply <- f() })
	return errors.Join(err, failed)
}

// giveBackIdleMemory returns the memory of idle block devices to the system, once in each idle period.
func (e *Engine) giveBackIdleMemory() {
	for _, v := range e.vols {
		if at := v.giveBackAt(); at != 0 && at <= e.now {
			v.isMemoryReleased = v.queue.GiveBack()
		}
	}
}

// giveBackAt returns the time at which the memory of an idle block device is to be returned, or 0 if that is
// not planned.
func (v *volume) giveBackAt() int64 {
	if v.isMemoryReleased || v.inFlight > 0 || v.queue == nil {
		return 0
	}
	return v.lastRequestAt + giveBackAfter
}
