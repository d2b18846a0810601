package ublk

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Stirred has an element when a disk that was asked about has been opened or closed since the
// last one was taken. Without Follow that is noticed only when somebody asks.
func (o *Openers) Stirred() <-chan struct{} { return o.stirred }

// Touched tells whether what has stirred since the last call may be about one of the disks at paths.
// A disk that was never asked about may be.
func (o *Openers) Touched(paths []string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	some := o.anyone || slices.ContainsFunc(paths, func(path string) bool {
		d, known := o.disks[path]
		return !known || o.touched[d.watch]
	})
	o.anyone = false
	clear(o.touched)
	return some
}

// followRest is how long events pile up: who opens a disk in a loop does not keep a CPU busy.
const followRest = 5 * time.Millisecond

// Follow notices opens and closes of the disks' nodes in /dev, and mounts and unmounts in our
// namespace, as they happen, until ctx ends. Of other users the kernel tells nobody.
func (o *Openers) Follow(ctx context.Context) error {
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
	fds := []unix.PollFd{{Fd: int32(mounts), Events: unix.POLLPRI}, {Fd: int32(o.events), Events: unix.POLLIN}, {Fd: int32(end[0])}}
	for ctx.Err() == nil {
		if _, err := unix.Poll(fds, -1); err != nil && err != unix.EINTR {
			return fmt.Errorf("wait for opens and mounts: %w", err)
		}
		o.mu.Lock()
		if o.stir(); fds[0].Revents != 0 {
			o.anyone = true
			o.ring()
		}
		o.mu.Unlock()
		time.Sleep(followRest)
	}
	return nil
}

func (o *Openers) ring() {
	select {
	case o.stirred <- struct{}{}:
	default: // it rings already
	}
}
