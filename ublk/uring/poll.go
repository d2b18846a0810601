package uring

import (
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/pause"
)

// This file lets a busy thread spin for completions before it sleeps, because a wake-up can take longer than a fast
// disk or network. To keep a processor means that the thread holds on to its P of Go's scheduler while it waits
// (expect.go).

// pollers counts the threads that poll; mayPoll is how many may, and pollLimit for how long.
var (
	pollers, mayPoll atomic.Int32
	pollLimit        atomic.Int64
)

// PollFirst lets up to n of the threads that keep their processor busy-poll for completions for up to limit before they
// sleep. Waking a CPU can take longer than a disk or a network does. A thread polls only while nearly all its waits are
// that short, and while nobody else needs its CPU.
func PollFirst(n int, limit time.Duration) {
	pollLimit.Store(int64(limit))
	mayPoll.Store(int32(n))
}

// A short wait adds 1 to a thread's credit, a long one takes missCost: it polls where four of
// five are short.
const (
	enoughCredit = 8
	mostCredit   = 16
	missCost     = 4
)

// A poller that yields to a CPU-bound thread is not woken by a completion, but waits for the end of that thread's time
// slice. So polling pauses after a yield that has taken longer than crowded. The pause doubles if the previous one has
// just ended.
const (
	crowded       = time.Millisecond
	shortestPause = 20 * time.Millisecond
	longestPause  = 5 * time.Second
)

// pollHistory is what a thread knows of its recent waits. Its times are those of clock.
type pollHistory struct {
	credit int
	pauses int           // The number of pauses that have followed each other without a gap.
	resume time.Duration // the end of the pause
}

func (h *pollHistory) polls(now time.Duration) bool {
	return h.credit >= enoughCredit && now >= h.resume
}

func (h *pollHistory) waited(short bool) {
	if short {
		h.credit = min(h.credit+1, mostCredit)
	} else {
		h.credit = max(h.credit-missCost, 0)
	}
}

// displaced notes that another thread has had the CPU from then until now.
func (h *pollHistory) displaced(then, now time.Duration) {
	if then-h.resume >= shortestPause {
		h.pauses = 0
	}
	h.resume = now + pause.Backoff{First: shortestPause, Max: longestPause}.Delay(h.pauses)
	h.pauses++
}

var born = time.Now()

func clock() time.Duration { return time.Since(born) }

// pollOrSleep is submitAndWait for a thread that keeps its processor; timeout is positive.
func (r *Ring) pollOrSleep(n uint32, timeout time.Duration) (err error) {
	limit, begin, done := time.Duration(pollLimit.Load()), clock(), false
	if r.pollHistory.polls(begin) {
		if pollers.Add(1) <= mayPoll.Load() {
			done, err = r.poll(n, begin+min(limit, timeout))
		}
		pollers.Add(-1)
	}
	took := clock() - begin
	if !done {
		err = r.submitAndWait(syscall.RawSyscall6, n, max(timeout-took, 0))
		took = clock() - begin
	}
	r.pollHistory.waited(took <= limit)
	return err
}

// poll submits, and busy-polls for n completions until end. done says that there is no need to sleep.
func (r *Ring) poll(n uint32, end time.Duration) (done bool, err error) {
	for enter := true; ; enter = atomic.LoadUint32(r.sqFlags)&(sqTaskrun|sqCQOverflow) != 0 {
		if enter {
			if err := r.submitAndWait(syscall.RawSyscall6, 0, 0); err != nil {
				return true, err
			}
		}
		if atomic.LoadUint32(r.cqTail)-r.head >= n {
			return true, nil
		}
		before := clock()
		if before >= end {
			return false, nil
		}
		_, _, _ = syscall.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // it can't fail
		if now := clock(); now-before >= crowded {
			r.pollHistory.displaced(before, now)
			return false, nil
		}
	}
}
