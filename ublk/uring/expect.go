package uring

import (
	"sync/atomic"
	"syscall"
	"time"
)

// patience is how long a wait for more than one completion lasts at most, and one
// that keeps its processor. It is longer than the tick of most kernels, so that no
// timer has to be programmed for it.
const patience = 5 * time.Millisecond

// Wait says what a thread waits for: one completion more than those that it is sure of
// and from which nothing follows, so that it need not wake for them alone. Sure ones
// complete while they are submitted, such as a send to a socket that has room. Where one
// of them is late the wait ends after 5 ms.
type Wait struct {
	Sure    uint32
	Timeout time.Duration // negative: for ever; 0: only run what is ready
	Busy    bool          // the last wait was short: so is this one, see KeepProcessors
}

// SubmitAndWaitBeyond is SubmitAndWait for w.
func (r *Ring) SubmitAndWaitBeyond(w Wait) error {
	min := 1 + w.Sure
	if (w.Busy || min > 1) && (w.Timeout < 0 || w.Timeout > patience) {
		w.Timeout = patience
	}
	switch {
	case !r.keep(w.Busy) || w.Timeout == 0:
		return r.SubmitAndWait(min, w.Timeout)
	case mayPoll.Load() > 0:
		return r.pollOrSleep(min, w.Timeout)
	}
	return r.submitAndWait(syscall.RawSyscall6, min, w.Timeout)
}

// keepers counts the threads that keep their processor while they wait; mayKeep is
// how many may.
var keepers, mayKeep atomic.Int32

// KeepProcessors lets up to n threads of the process keep Go's processor while they
// are in a Busy wait, for 5 ms at most. Otherwise the runtime's monitor, which runs
// every 20 µs then, takes it away in the midst of the wait, since a locked
// goroutine's time slice never ends, and the thread has to look for another one and
// to be scheduled anew: a twentieth of all that a write costs. n has to leave enough
// of GOMAXPROCS to everybody else.
//
// The world is stopped all the same: the signal that the runtime sends ends the
// wait.
func KeepProcessors(n int) { mayKeep.Store(int32(n)) }

// keep tells whether the thread keeps its processor, which it wants.
func (r *Ring) keep(want bool) bool {
	switch {
	case want && !r.keeps && keepers.Load() < mayKeep.Load():
		r.keeps = true
		keepers.Add(1)
	case !want && r.keeps:
		r.keeps = false
		keepers.Add(-1)
	}
	return r.keeps
}
