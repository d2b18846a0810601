// Package stall limits how long a race in Go's runtime can stop the whole process.
//
// The garbage collector stops all goroutines for a moment. Go 1.27 looks only once for threads in system calls when
// it does so, and misses a thread that is just entering a call. No goroutine runs then until that call returns, or
// until the runtime's monitor thread notices it. The monitor sleeps until the next timer of the process is due, and
// for a minute if there is none.
//
// Any call that lasts can be hit, also one in the standard library: the wait for a child process, an fsync, or the
// open of a disk that hangs. So this package does not wrap calls. It makes sure that a timer is always due soon.
//
// The race is between reentersyscall, which tests sched.gcwaiting before it marks the goroutine as being in a call, and
// stopTheWorldWithSema, which looks for such goroutines only before it begins to wait. Go 1.27.5 has it.
// TestTheRuntimeStillHasTheRace fails with the first Go in which one of the two has changed, and says how to find out
// whether this package can be deleted.
package stall

import (
	"sync"
	"time"
)

// period is how long a stall usually lasts at most. It is less than the 1.5 seconds of silence after which a cluster
// with quorum drops a node. Stalls are rare, and a shorter period would cost every idle daemon more CPU time.
const period = time.Second

var started sync.Once

// Limit keeps stalls short for the rest of the life of the process. It wakes the process once a second.
func Limit() { started.Do(func() { go keepTimerPending() }) }

func keepTimerPending() {
	// The second timer is pending between two sleeps. It expires only if this goroutine is held up.
	backstop := time.AfterFunc(2*period, func() {})
	for {
		time.Sleep(period)
		backstop.Reset(2 * period)
	}
}
