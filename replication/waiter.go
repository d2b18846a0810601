package replication

// when calls then as soon as ready holds: now, or after one of the next events.
func (c *Core) when(ready func() bool, then func()) { c.whenOrAt(0, ready, then) }

// whenOrAt does the same, but waits no longer than until a time.
func (c *Core) whenOrAt(until int64, ready func() bool, then func()) {
	if until != 0 && c.now >= until || ready() {
		then()
		return
	}
	c.waiters = append(c.waiters, waiter{ready, then, until})
}

// soon is like whenOrAt, but never calls then before it returns.
func (c *Core) soon(until int64, ready func() bool, then func()) {
	c.waiters = append(c.waiters, waiter{ready, then, until})
	c.kick = true
}

// waiterTimers has those looked at whose time has come.
func (c *Core) waiterTimers() {
	for _, w := range c.waiters {
		if w.until != 0 && c.now >= w.until {
			c.kick = true
		} else {
			c.wake(w.until)
		}
	}
}

// wakeWaiters calls those that need wait no longer. It runs in Ready.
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

// orphansDone tells whether everything that came over connections that are
// gone has reached our disks.
func (c *Core) orphansDone() bool {
	for _, n := range c.connections() {
		if n != nil && n.orphans > 0 {
			return false
		}
	}
	return true
}

// logEmpty tells whether the peers have everything on stable storage, or are
// known not to have it. Nobody can wait for what is kept while I/O is suspended;
// a peer that is there still answers.
func (c *Core) logEmpty() bool {
	for _, d := range c.vols {
		if d.place.turn != turnNone {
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

// drained tells whether no request of a volume is under way, or I/O is suspended.
// One that waits for the activity log is.
func (d *Device) drained() bool { return d.inLog == 0 && d.alWait.empty() || d.c.suspended() }

// freeze keeps new requests of a volume at the door until what is under way is
// ready; then it calls do, which lets them in again by thaw.
func (d *Device) freeze(ready func() bool, do func(thaw func())) {
	c := d.c
	d.frozen++
	c.startEpoch()
	c.when(ready, func() {
		do(func() {
			d.frozen--
			c.kick = true
		})
	})
}

// busy tells whether ublk has requests in our hands.
func (c *Core) busy() bool {
	for _, d := range c.vols {
		if !d.door.empty() || !d.alWait.empty() {
			return true
		}
	}
	busy := false
	c.tl.walk(func(r *Request) bool { busy = !r.done; return !busy })
	return busy
}
