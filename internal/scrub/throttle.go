package scrub

import "time"

// This file decides how many comparisons may run beside the requests of applications. It works like the throttle of a
// resync in package syncrate, which sits in the path of each request. A scrub uses the histograms that the engine keeps
// anyway, so it adds no cost to a request.

// Latencies are the histograms of reads, writes and flushes.
type Latencies [3]Histogram

// Histogram counts requests by their duration.
type Histogram struct {
	Counts [buckets]uint64 // Each bucket ends at twice the time of the one before.
	Sum    uint64          // Of all durations, in ns.
}

const buckets = 19

// since returns what was counted after an earlier state. The counts begin anew with a new engine.
func (l Latencies) since(earlier *Latencies) Latencies {
	for kind := range l {
		h := &l[kind]
		h.Sum -= min(h.Sum, earlier[kind].Sum)
		for i := range h.Counts {
			h.Counts[i] -= min(h.Counts[i], earlier[kind].Counts[i])
		}
	}
	return l
}

const (
	maxComparisons = 6 // At a time, while applications are idle.
	idleAfter      = time.Second

	// At most one request in oneIn may be late. One in 300 leaves the 99th percentile alone.
	oneIn = 300
	// slowerBy is the fraction by which the mean latency may grow.
	slowerBy = 0.5
	// leastRequests is the lowest rate of requests per second that is credited, so that a scrub also ends beside a
	// light load.
	leastRequests = 200
	// longestYield ends a pause whatever the account says. The machine may be slow for other reasons than the scrub.
	longestYield = 2 * time.Second
	growEvery    = 32 // So many samples have to go well before one more comparison runs at a time.

	// The usual latency is measured in a pause, which ends after so many requests or so much time.
	measureEvery    = 5 * time.Second
	measureRequests = 1000
	measureAtMost   = 500 * time.Millisecond
)

// throttle measures the usual latency from the requests that no comparison has disturbed. A disturbed request is late
// if it falls into a higher bucket than the usual 99th percentile, which happens at the latest when it takes twice as
// long. Each request earns credit in an account. Late requests and lost time are charged to it, and the scrub pauses
// while it is overdrawn.
type throttle struct {
	usual     [len(Latencies{})]usual
	requestAt time.Time // When a request was last seen.
	account   float64   // In requests.
	solventAt time.Time // When the account was last not overdrawn.

	measuredAt time.Time // When the last pause for a measurement began.
	measured   float64   // The undisturbed requests since then.

	extra int // How many comparisons beyond the first may run at a time.
	// The samples that have gone well, counted toward growEvery.
	good int
}

// allowed returns how many comparisons may run at a time.
func (c *throttle) allowed(now time.Time) int {
	switch {
	case now.Sub(c.requestAt) > idleAfter:
		return maxComparisons
	case c.account < 0, c.measured < measureRequests && now.Sub(c.measuredAt) < measureAtMost:
		return 0
	}
	return 1 + c.extra
}

// observe takes the requests that were answered in the last period, whose length is took. isDisturbed means that a
// comparison may have delayed them.
func (c *throttle) observe(answered Latencies, isDisturbed bool, now time.Time, took time.Duration) {
	var all, cost float64
	for kind := range answered {
		h := &answered[kind]
		all += h.above(-1)
		if isDisturbed {
			cost += c.usual[kind].cost(h)
		} else {
			c.usual[kind].add(h)
		}
	}
	wasIdle := now.Sub(c.requestAt) > idleAfter
	if wasIdle || c.account >= 0 || now.Sub(c.solventAt) > longestYield {
		c.account, c.solventAt = max(c.account, 0), now
	}
	c.account = min(c.account+max(all, took.Seconds()*leastRequests)-cost, oneIn)
	if all == 0 {
		return
	}
	c.requestAt = now
	switch {
	case wasIdle:
		c.extra, c.good = 0, 0
	case !isDisturbed:
		c.measured += all
	case c.account < 0:
		c.extra, c.good = c.extra/2, 0
	case c.good < growEvery:
		c.good++
	default:
		c.extra, c.good = min(c.extra+1, maxComparisons-1), 0
	}
	if now.Sub(c.measuredAt) > measureEvery {
		c.measuredAt, c.measured = now, 0
		for kind := range c.usual {
			c.usual[kind].fade()
		}
	}
}

// above counts the requests in all buckets after the given one. With -1 it counts all.
func (h *Histogram) above(bucket int) (all float64) {
	for _, n := range h.Counts[bucket+1:] {
		all += float64(n)
	}
	return all
}

// usual is a histogram of undisturbed requests, in which older ones count less.
type usual struct {
	counts   [buckets]float64
	all, sum float64
}

func (u *usual) add(h *Histogram) {
	for i, n := range h.Counts {
		u.counts[i] += float64(n)
	}
	u.all, u.sum = u.all+h.above(-1), u.sum+float64(h.Sum)
}

func (u *usual) fade() {
	for i := range u.counts {
		u.counts[i] /= 2
	}
	u.all, u.sum = u.all/2, u.sum/2
}

// cost returns how many requests' credit the disturbed requests in h use up. It is 0 as long as their usual latency is
// unknown.
func (u *usual) cost(h *Histogram) float64 {
	if u.sum == 0 {
		return 0
	}
	percentile := 0
	for below := u.counts[0]; below < 0.99*u.all && percentile < buckets-1; below += u.counts[percentile] {
		percentile++
	}
	lost := float64(h.Sum)*u.all/u.sum - h.above(-1) // In the time of usual requests.
	return h.above(percentile)*oneIn + lost/slowerBy
}
