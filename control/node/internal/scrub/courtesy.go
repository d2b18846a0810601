package scrub

import "time"

// This file decides how many looks may run beside the requests of applications. It follows syncrate.Courtesy, which sits in
// the path of each request. A scrub goes by the histograms that the engine keeps anyway, so no request pays for it.

// Latencies counts reads, writes and flushes by their duration. Each bucket ends at twice the time of the one before.
type Latencies [3][19]uint64

// since returns what was counted after an earlier state. The counts begin anew with a new engine.
func (l Latencies) since(earlier *Latencies) Latencies {
	for kind := range l {
		for i := range l[kind] {
			l[kind][i] -= min(l[kind][i], earlier[kind][i])
		}
	}
	return l
}

const (
	mostLooks = 6 // At a time, while applications are idle.
	idleAfter = time.Second

	// oneIn says how rarely a request may be late. One in 300 leaves the 99th percentile alone.
	oneIn = 300
	// leastRequests is how many requests a second count as answered at least. So a scrub also ends beside a light load.
	leastRequests = 400
	// longestYield ends a pause whatever the account says. The machine may be slow for other reasons than the scrub.
	longestYield = 2 * time.Second
	growEvery    = 32 // So many samples have to go well before one more look runs at a time.

	// The usual latency is measured in a pause, which ends after so many requests or so much time.
	measureEvery    = 5 * time.Second
	measureRequests = 500
	measureAtMost   = 250 * time.Millisecond
)

// courtesy learns the usual latency from the requests that no look has disturbed. A disturbed request is late if it falls
// into a higher bucket than the usual 99th percentile, which is at the latest when it takes twice as long. Late requests are
// charged to an account, and the scrub pauses while that is overdrawn.
type courtesy struct {
	usual     [len(Latencies{})][len(Latencies{}[0])]float64
	requestAt time.Time // When a request was last seen.
	account   float64   // In requests.
	solventAt time.Time // When the account was last not overdrawn.

	measuredAt time.Time // When the last pause for a measurement began.
	measured   uint64    // The undisturbed requests since then.

	extra int // How many looks beyond the first may run at a time.
	good  int
}

// allowed returns how many looks may run at a time.
func (c *courtesy) allowed(now time.Time) int {
	switch {
	case now.Sub(c.requestAt) > idleAfter:
		return mostLooks
	case c.account < 0, c.measured < measureRequests && now.Sub(c.measuredAt) < measureAtMost:
		return 0
	}
	return 1 + c.extra
}

// observe takes the requests that were answered within the last stretch of time.
func (c *courtesy) observe(answered Latencies, isDisturbed bool, now time.Time, took time.Duration) {
	var all, late uint64
	for kind := range answered {
		lastUsual := c.percentile(kind)
		for i, n := range answered[kind] {
			all += n
			if !isDisturbed {
				c.usual[kind][i] += float64(n)
			} else if i > lastUsual {
				late += n
			}
		}
	}
	if now.Sub(c.requestAt) > idleAfter {
		c.account, c.extra = max(c.account, 0), 0
	}
	if c.account >= 0 || now.Sub(c.solventAt) > longestYield {
		c.account, c.solventAt = max(c.account, 0), now
	}
	c.account = min(c.account+max(float64(all), took.Seconds()*leastRequests), oneIn)
	if all == 0 {
		return
	}
	c.requestAt, c.account = now, c.account-float64(late*oneIn)
	switch {
	case !isDisturbed:
		c.measured += all
	case late > 0:
		c.extra, c.good = c.extra/2, 0
	case c.good < growEvery:
		c.good++
	default:
		c.extra, c.good = min(c.extra+1, mostLooks-1), 0
	}
	if now.Sub(c.measuredAt) > measureEvery {
		c.measureAgain(now)
	}
}

// measureAgain begins a pause, and lets what was measured before count less.
func (c *courtesy) measureAgain(now time.Time) {
	c.measuredAt, c.measured = now, 0
	for kind := range c.usual {
		for i := range c.usual[kind] {
			c.usual[kind][i] /= 4
		}
	}
}

// percentile returns the bucket of the usual 99th percentile of a kind of request, or the last bucket if that is unknown.
func (c *courtesy) percentile(kind int) int {
	var all, below float64
	for _, n := range c.usual[kind] {
		all += n
	}
	for i, n := range c.usual[kind] {
		if below += n; all > 0 && below >= 0.99*all {
			return i
		}
	}
	return len(c.usual[kind]) - 1
}
