package syncrate

const (
	// samples is how many undisturbed requests are measured before the resync may run beside them.
	samples = 32
	// oneIn says how rarely a request may be much later than usual. One in 200 leaves the 99th percentile alone.
	oneIn = 200
	// growEvery is how many requests have to go well before one more resync request is served at a time.
	growEvery  = 64
	maxAllowed = 1024
	// pauseOfARequest is how many ns of a pause count as one request that has gone well.
	pauseOfARequest = 1e6
)

// Throttle says how many resync requests a source may serve at a time while applications use the volume.
//
// An application's request is called disturbed if a resync request was served while it ran. Throttle measures the usual
// latency on undisturbed requests, and charges disturbed requests to two accounts. The first account allows one request
// in 200 to take more than 1.75 times the usual 99th percentile. The second allows requests to take 1.5 times as long
// as usual on average. While an account is overdrawn, the resync pauses and the usual latency is measured again.
//
// An application that pauses between its requests hardly notices a delay that is shorter than those pauses. So a
// request may take the usual pause longer before it counts as late, and half of each pause is added to the second
// account. The application keeps two thirds of its speed in any case. Pauses also count as requests. Otherwise one late
// request would stop the resync for five seconds beside 40 requests a second, and the resync would take half a minute
// to gain speed.
type Throttle struct {
	seen       int64 // The undisturbed requests so far, up to samples.
	mean, tail int64 // The mean and the 99th percentile of the latency of undisturbed requests, in ns.
	pause      int64 // The mean of the pauses before the requests, in ns.

	requests int64 // The first account, in requests.
	time     int64 // The second account, in ns.

	extra int // How many resync requests beyond the first may be served at a time.
	good  int // The disturbed requests that went well since extra changed, with what their pauses count for.
}

// Allowed returns how many resync requests may be served at a time.
func (c *Throttle) Allowed() int {
	if c.seen < samples || c.requests < 0 || c.time < 0 {
		return 0
	}
	return 1 + c.extra
}

// Answered counts a finished request of an application. took is its latency, and pause is how long the applications had
// been silent before it, both in ns. disturbed says whether a resync request was served meanwhile.
func (c *Throttle) Answered(took, pause int64, disturbed bool) {
	c.pause += (pause - c.pause) / samples
	if !disturbed {
		c.observe(took)
	}
	if c.seen < samples {
		return
	}
	running := c.Allowed() > 0
	countsFor := 1 + pause/pauseOfARequest
	c.requests = min(c.requests+countsFor, 2*oneIn)
	c.time = min(c.time+(c.mean+pause)/2+1, 64*c.mean+4*c.pause)
	if !disturbed {
		return
	}
	late := took > c.tail*7/4+c.pause
	if late {
		c.requests = max(c.requests-oneIn, -32*oneIn)
	}
	c.time = max(c.time-(took-c.mean), -256*c.mean-16*c.pause)
	switch {
	case !running:
	case late || c.time < 0:
		c.extra, c.good = c.extra/2, 0
	case c.good < growEvery:
		c.good += int(countsFor)
	default:
		c.extra, c.good = min(c.extra+1+c.extra/4, maxAllowed), 0
	}
}

// observe updates the mean and the 99th percentile of undisturbed requests. The estimate of the percentile rises a
// hundred times as fast as it falls, so it settles where one request in a hundred is above it.
func (c *Throttle) observe(took int64) {
	if c.seen < samples {
		c.seen++
		c.mean += (took - c.mean) / c.seen
		c.tail = max(c.tail, took)
		return
	}
	c.mean += (took - c.mean) / samples
	if took > c.tail {
		c.tail += c.tail/8 + 1
	} else {
		c.tail -= c.tail / 800
	}
}
