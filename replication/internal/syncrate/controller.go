// Package syncrate decides how much data a resync may request, and measures the speed of a resync.
package syncrate

const (
	// Tick is the time between two calls of Controller.Next, in ns (SLEEP_TIME).
	Tick   = 100e6
	tenths = 1 // The length of a tick in units of 0.1 s.

	maxSteps = 300 // The plan covers at most this many ticks.
)

// Options are the resync options of a volume toward a peer, in DRBD's units.
type Options struct {
	Rate        uint32 // resync-rate, in KiB/s.
	PlanAhead   uint32 // c-plan-ahead, in units of 0.1 s. With 0, the rate is fixed.
	DelayTarget uint32 // c-delay-target, in units of 0.1 s.
	FillTarget  uint32 // c-fill-target, in sectors.
	MaxRate     uint32 // c-max-rate, in KiB/s. With 0, there is no limit.
}

// Controller is DRBD's resync controller. It aims to keep as many sectors in flight as the options ask for. It
// spreads each correction over the coming ticks, which form its plan. It allocates only once, in Init.
type Controller struct {
	Want uint64 // The rate that the controller aims at, in KiB/s. The status shows it.

	begun bool
	plan  []int64 // A ring with the number of sectors to add in each of the next ticks.
	pos   int     // The index of the next tick in plan.
	sum   int64   // The sum of all entries of plan.
}

// Init allocates the plan. It must be called before the controller is used.
func (c *Controller) Init() { c.plan = make([]int64, maxSteps) }

// PerTick converts a rate in KiB/s to sectors per tick.
func PerTick(kib uint32) int64 { return int64(kib) * 2 / 10 * tenths }

// Next returns how many sectors the resync may request in the tick that begins now. The parameter in counts the
// sectors that arrived during the last tick, and out counts those that were requested but have not arrived. Unless
// the rate is fixed, the result is raised to least, whatever the plan says, and is then limited by MaxRate. Mirrors
// drbd_rs_controller and drbd_rs_number_requests.
func (c *Controller) Next(o *Options, in, out, least int64) int64 {
	if o.PlanAhead == 0 {
		c.Want = uint64(o.Rate)
		return PerTick(o.Rate)
	}
	steps := min(int(o.PlanAhead)*tenths, maxSteps)
	add := c.spread(c.fill(o, in, steps)-out-c.sum, steps)
	next := max(in+add, least, 0)
	if o.MaxRate != 0 {
		next = min(next, PerTick(o.MaxRate))
	}
	c.Want = uint64(next) * 10 / 2
	return next
}

// fill returns how many sectors should be in flight.
func (c *Controller) fill(o *Options, in int64, steps int) int64 {
	switch {
	case !c.begun:
		c.begun = true
		return PerTick(o.Rate) * int64(steps)
	case o.FillTarget != 0:
		return int64(o.FillTarget)
	}
	return in * int64(o.DelayTarget) / tenths
}

// spread adds a correction to the plan, in equal parts, and returns what is due now.
func (c *Controller) spread(correction int64, steps int) int64 {
	each := correction / int64(steps)
	for i := range steps {
		c.plan[i] += each
	}
	c.pos %= steps
	due := c.plan[c.pos]
	c.plan[c.pos] = 0
	c.pos = (c.pos + 1) % steps
	c.sum += each*int64(steps) - due
	return due
}
