package uring

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Timer is a timerfd to which operations can be linked, so that they happen at
// their time while the thread sleeps on. A Timeout can't do that: the kernel
// ends the wait when one expires.
//
//	SQE().Await(t) - links - SQE().Tick(t)
type Timer struct {
	fd    int
	ticks []byte
}

// NewTimer makes a timer that is not set, with 8 bytes of mem.
func NewTimer(mem *Mem) (*Timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("timerfd_create: %w", err)
	}
	return &Timer{fd: fd, ticks: mem.Carve(8, 8)}, nil
}

// Set makes the timer expire after first, and then periodically. Each further expiry needs the Tick of the previous
// one. Earlier expiries are forgotten.
func (t *Timer) Set(first, every time.Duration) error {
	spec := unix.ItimerSpec{Interval: unix.NsecToTimespec(int64(every)), Value: unix.NsecToTimespec(int64(max(first, 1)))}
	if err := unix.TimerfdSettime(t.fd, 0, &spec, nil); err != nil {
		return fmt.Errorf("timerfd_settime: %w", err)
	}
	return nil
}

// Close closes the descriptor. Nothing of it may be in flight.
func (t *Timer) Close() error { return unix.Close(t.fd) }

// Await succeeds when t ticks.
func (s *SQE) Await(t *Timer) *SQE { return s.PollAdd(t.fd, unix.POLLIN) }

// Tick has t tick again: it follows an Await.
func (s *SQE) Tick(t *Timer) *SQE { return s.Read(t.fd, t.ticks, 0, 0) }
