package syncrate

const (
	// samples is how many undisturbed requests are measured before the resync may run beside them.
	samples = 32
	// oneIn says how rarely a request may be much later than usual. One in 200 leaves the 99th percentile alone.
	oneIn = 200
	// growEvery is how many requests have to go well before one more resync request is served at a time.
	growEvery   = 64
	mostAllowed = 1024
)

// Courtesy says how many resync requests a source may serve at a time while applications use the volume.
//
// An application's request is called disturbed if a resync request was served while it ran. Courtesy learns the
// usual latency from undisturbed requests, and charges disturbed requests to two accounts. The first account allows
// one request in 200 to take more than 1.75 times the usual 99th percentile. The second allows requests to take 1.5
// times as long as usual on average. While an account is overdrawn, the resync pauses and the usual latency is
// measured again.
type Courtesy struct {
	seen       int64 // The undisturbed requests so far, up to samples.
	mean, tail int64 // The mean and the 99th percentile of the latency of undisturbed requests, in ns.

	requests int64 // The first account, in requests.
	time     int64 // The second account, in ns.

	extra int // How many resync requests beyond the first may be served at a time.
	good  int // The disturbed requests that went well since extra changed.
}

// Allowed returns how many resync requests may be served at a time.
func (c *Courtesy) Allowed() int {
	if c.seen < samples || c.requests < 0 || c.time < 0 {
		return 0
	}
	return 1 + c.extra
}

// Answered counts a finished request of an application. took is its latency in ns. disturbed says whether a resync
// request was served meanwhile.
func (c *Courtesy) Answered(took int64, disturbed bool) {
	if !disturbed {
		c.learn(took)
	}
	if c.seen < samples {
		return
	}
	running := c.Allowed() > 0
	c.requests = min(c.requests+1, 2*oneIn)
	c.time = min(c.time+c.mean/2+1, 64*c.mean)
	if !disturbed {
		return
	}
	late := took > c.tail*7/4
	if late {
		c.requests = max(c.requests-oneIn, -32*oneIn)
	}
	c.time = max(c.time-(took-c.mean), -256*c.mean)
	switch {
	case !running:
	case late || c.time < 0:
		c.extra, c.good = c.extra/2, 0
	case c.good < growEvery:
		c.good++
	default:
		c.extra, c.good = min(c.extra+1+c.extra/4, mostAllowed), 0
	}
}

// learn follows the mean and the 99th percentile of undisturbed requests. The percentile rises a
// hundred times as fast as it falls, so it rests where one request in a hundred is above it.
func (c *Courtesy) learn(took int64) {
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
