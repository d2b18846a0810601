package uring

import (
	"sync/atomic"
	"syscall"
	"time"
)

// shortWait bounds a wait for more than one completion, and a wait that keeps its processor. It is longer than the tick
// of most kernels, so that no hardware timer has to be programmed for it.
const shortWait = 5 * time.Millisecond

// Wait describes a wait for one completion beyond the Sure ones. Sure counts the completions that are expected during
// their submission and need no reaction, such as that of a send to a socket with room. The thread need not wake for
// them alone. If one of them is late, the wait ends after 5 ms.
type Wait struct {
	Sure    uint32
	Timeout time.Duration // negative: for ever; 0: only run what is ready
	Busy    bool          // The last wait was short, and this one is expected to be: see KeepProcessors.
}

// SubmitAndWaitBeyond is SubmitAndWait for w.
func (r *Ring) SubmitAndWaitBeyond(w Wait) error {
	min := 1 + w.Sure
	if (w.Busy || min > 1) && (w.Timeout < 0 || w.Timeout > shortWait) {
		w.Timeout = shortWait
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

// KeepProcessors lets up to n threads of the process keep their processor (P) of Go's scheduler during a Busy wait, for
// at most 5 ms. Otherwise the runtime's monitor, which then runs every 20 µs, takes the processor away during the wait,
// because the time slice of a locked goroutine never ends. The thread then has to find another processor and be
// scheduled anew, which is a twentieth of the cost of a write. n has to leave enough of GOMAXPROCS to all other
// goroutines.
//
// The runtime can still stop the world, because its signal ends the wait.
func KeepProcessors(n int) { mayKeep.Store(int32(n)) }

// keep takes or returns one of the permits to keep a processor, and reports whether the thread has one.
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
