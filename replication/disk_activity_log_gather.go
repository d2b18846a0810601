package replication

// This file lets the writes that miss the activity log share fewer transactions.
//
// An application that keeps many writes in flight sends a new one for each that is answered. If the next transaction began
// as soon as the last has ended, those new writes would just miss it. They would wait for it and then for their own, so
// two groups would take turns for ever, each at half the rate. Where writes are much quicker than a transaction, as on a
// disk that is slow to flush, the next transaction therefore waits until the writes of the last one have successors.

// longestGathering limits that wait, in ns.
const longestGathering = 1e8

// gathering decides for how long the next transaction waits.
type gathering struct {
	began, ended int64 // These are the times of the last transaction.
	missing      int   // How many of the writes that it let go have no successor yet.
	filledIn     int64 // How long it took until none was missing. It is 0 as long as that has not happened.
	until        int64 // No transaction begins before this time. It is 0 if there is no such wait.
}

// transactionEnded begins a wait if the writes of the transaction before this one were followed quickly. So an
// application that has stopped following its writes causes one needless wait, which is shorter than a transaction.
func (g *gathering) transactionEnded(now int64, writes int) {
	if took := now - g.began; writes > 0 && g.filledIn != 0 && g.filledIn < took*3/4 {
		g.until = now + min(2*g.filledIn, took, longestGathering)
	}
	g.ended, g.missing, g.filledIn = now, writes, 0
}

// writeCame notes a new write of an application, wherever it goes.
func (g *gathering) writeCame(now int64) {
	if g.missing == 0 {
		return
	}
	if g.missing--; g.missing == 0 {
		g.filledIn, g.until = now-g.ended, 0
	}
}

// mayBegin reports whether a transaction may begin now, and if so, notes that it does.
func (g *gathering) mayBegin(now int64) bool {
	if now < g.until {
		return false
	}
	g.began = now
	return true
}

// timer ends the wait when its time is up. It returns the next deadline, or 0.
func (g *gathering) timer(now int64) int64 {
	if now >= g.until {
		g.until = 0
	}
	return g.until
}
