package engine

import "time"

// This file works around a race in io_uring. Flushes and some other disk operations run on worker threads of the
// kernel. An operation that is submitted just as an idle worker ends can be stranded: it stays queued until a worker
// checks the queue again. We let even the last idle worker end (uring.Ring.DismissIdleWorkers), so that might never
// happen. The engine therefore gives the workers an empty operation whenever a disk operation takes long.
//
// Linux 6.12.115 fixes the race, with "io_uring/io-wq: don't strand work when a worker exits".

// strandedAfter is the time in ns after which a disk operation may have been stranded.
const strandedAfter = int64(time.Second)

// watchForStranded plans a check for the disk operation that begins now.
func (e *Engine) watchForStranded() {
	if at := e.now + strandedAfter; e.strandedCheckAt == 0 || at < e.strandedCheckAt {
		e.strandedCheckAt = at
	}
}

// checkForStranded wakes or starts a worker if a disk operation has taken long. The pause between two checks grows with
// the age of the operation, because empty operations pile up while all workers wait for a disk that hangs.
func (e *Engine) checkForStranded() {
	e.strandedCheckAt = 0
	isOverdue := false
	for i := range e.ios.all {
		x := &e.ios.all[i]
		if !x.busy || x.lost != nil {
			continue
		}
		age := e.now - x.begun
		isOverdue = isOverdue || age >= strandedAfter
		if at := x.begun + max(2*age, strandedAfter); e.strandedCheckAt == 0 || at < e.strandedCheckAt {
			e.strandedCheckAt = at
		}
	}
	if isOverdue {
		e.ring.SQE().Nop().Async().SkipSuccess()
	}
}
