package engine

import (
	"time"

	"golang.org/x/sys/unix"
)

// This file is the engine's clock. It runs while the machine is suspended, because a Primary's lease runs out on the
// other nodes meanwhile.
//
// That is CLOCK_BOOTTIME, which Go can read only by a system call. So the engine reads the monotonic clock and the wall
// clock, which cost none. A suspend moves the wall clock away from the monotonic one, and only then is the kernel asked
// how long the machine has slept. Setting the wall clock costs that one question, and changes nothing.

// clocks are the sources of a bootClock, in ns.
type clocks struct {
	read  func() (monotonic, wall int64)
	slept func() int64 // How far CLOCK_BOOTTIME is ahead of CLOCK_MONOTONIC.
}

var epoch = time.Now()

var systemClocks = clocks{
	read: func() (monotonic, wall int64) {
		t := time.Now()
		return int64(t.Sub(epoch)) + 1, t.UnixNano()
	},
	// The monotonic clock is read last, so a pause between the two calls can only make the result too small.
	slept: func() int64 { return kernelTime(unix.CLOCK_BOOTTIME) - kernelTime(unix.CLOCK_MONOTONIC) },
}

func kernelTime(clock int32) int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(clock, &ts); err != nil {
		panic(err) // Every kernel with io_uring has both clocks.
	}
	return ts.Nano()
}

// drift is how far the two cheap clocks may move apart unnoticed, in ns. A lease has a margin of 100 ms.
const drift = 1e6

// bootClock is the monotonic clock plus the time that the machine has slept since the clock was made. Only one thread
// may use it.
type bootClock struct {
	clocks
	wallAhead   int64 // How far the wall clock was ahead of the monotonic one when the kernel was last asked.
	sleptBefore int64
	sleptSince  int64
}

func newBootClock(from clocks) *bootClock {
	monotonic, wall := from.read()
	return &bootClock{clocks: from, wallAhead: wall - monotonic, sleptBefore: from.slept()}
}

func (c *bootClock) now() int64 {
	monotonic, wall := c.read()
	if moved := wall - monotonic - c.wallAhead; moved > drift || moved < -drift {
		c.wallAhead = wall - monotonic
		c.sleptSince = max(c.sleptSince, c.slept()-c.sleptBefore, c.slept()-c.sleptBefore) // One try may be paused.
	}
	return monotonic + c.sleptSince
}
