package replication

import "slices"

// This file lets a command wait for a condition, and has the common conditions. The core has no goroutines, so a long
// operation is a chain of callbacks. Each waiting callback is a waiter, whose condition Ready checks again whenever
// Core.mayProceed is set.

// when calls then as soon as ready returns true, either at once or after a later event.
func (c *Core) when(ready func() bool, then func()) { c.whenOrAt(0, ready, then) }

// whenOrAt is like when, but calls then at the time until at the latest. An until of 0 sets no limit.
func (c *Core) whenOrAt(until int64, ready func() bool, then func()) {
	if until != 0 && c.now >= until || ready() {
		then()
		return
	}
	c.waiters = append(c.waiters, waiter{ready, then, until})
}

// allOf returns a condition that holds when each of the given ones does.
func allOf(conditions []func() bool) func() bool {
	return func() bool { return !slices.ContainsFunc(conditions, func(holds func() bool) bool { return !holds() }) }
}

// afterInSession calls then after the given time, unless the present session has ended before.
func (n *Connection) afterInSession(delay int64, then func()) {
	session := n.session
	n.c.whenOrAt(n.c.now+delay, session.HasEnded, func() {
		if !session.HasEnded() {
			then()
		}
	})
}

// soon is like whenOrAt, but never calls then from within this call, even if the condition holds already.
func (c *Core) soon(until int64, ready func() bool, then func()) {
	c.waiters = append(c.waiters, waiter{ready, then, until})
	c.mayProceed = true
}

// waiterTimers makes the waiters run if the time of one has come, and sets the timer for the others.
func (c *Core) waiterTimers() {
	for _, w := range c.waiters {
		if w.until != 0 && c.now >= w.until {
			c.mayProceed = true
		} else {
			c.wake(w.until)
		}
	}
}

// wakeWaiters calls the waiters that need not wait any longer. It runs in Ready.
func (c *Core) wakeWaiters() {
	if len(c.waiters) == 0 {
		return
	}
	waiters := c.waiters
	c.waiters = nil
	for _, w := range waiters {
		c.whenOrAt(w.until, w.ready, w.then)
	}
}

// orphansDone reports whether all writes that came over lost connections have reached our disks.
func (c *Core) orphansDone() bool {
	for _, n := range c.connections() {
		if n != nil && n.orphans > 0 {
			return false
		}
	}
	return true
}

// logEmpty reports whether each peer has all writes on stable storage, or is known to lack them. Requests
// that are kept while I/O is suspended do not count, because waiting for them would never end. All other
// requests do count, because a connected peer still answers while I/O is suspended.
func (c *Core) logEmpty() bool {
	for _, d := range c.vols {
		if d.gens.IsBeginning() {
			return false
		}
	}
	kept := c.suspended()
	c.tl.walk(func(r *Request) bool {
		kept = kept && r.kept()
		return kept
	})
	return kept || c.tl.n == 0
}

// drained reports whether the volume has no request in flight, or I/O is suspended. A request that waits for
// the activity log counts as in flight.
func (d *Device) drained() bool { return d.inLog == 0 && d.alWait.empty() || d.c.suspended() }

// freeze holds a volume's new requests in the admission queue, and calls do when ready returns true. do must call thaw
// to admit requests again.
func (d *Device) freeze(ready func() bool, do func(thaw func())) {
	c := d.c
	d.frozen++
	c.startEpoch()
	c.when(ready, func() {
		do(func() {
			d.frozen--
			c.mayProceed = true
		})
	})
}

// busy reports whether any request of ublk is still unanswered.
func (c *Core) busy() bool {
	for _, d := range c.vols {
		if !d.admission.empty() || !d.alWait.empty() {
			return true
		}
	}
	busy := false
	c.tl.walk(func(r *Request) bool { busy = !r.done; return !busy })
	return busy
}
