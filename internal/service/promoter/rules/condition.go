package rules

import "time"

// This file decides when a service that has been started does not work.

// A Condition is how well the service works. The zero value says that it does.
type Condition struct {
	Failure      string // Why it does not work. A second line has the program's last log output.
	NeedsRestart bool   // Starting only the units that have ended would not fix the failure.
	IsDegraded   bool   // The service has not failed, but does not count as stable either.
}

const (
	loopRestarts = 5                // This many restarts in a row are a crash loop.
	loopWaiting  = 30 * time.Second // So is this much time in the pauses of RestartSec=.
	steadyRun    = time.Minute      // A run of this length resets both counts.
)

// Restarts follows how systemd restarts one unit. systemd's own limit is of no use, because a unit with RestartSec=2 or
// more never reaches it.
type Restarts struct {
	seenAt      time.Duration
	count       uint32 // NRestarts at that time.
	activeSince time.Duration

	inRow  uint32
	waited time.Duration
}

// Observe records the unit's current state. count is NRestarts, which a manual start resets to 0.
func (r *Restarts) Observe(now time.Duration, count uint32, isActive, isWaiting bool) {
	if r.seenAt == 0 {
		r.seenAt, r.count, r.activeSince = now, count, now
	}
	if count > r.count {
		r.inRow += count - r.count
	}
	if isWaiting {
		r.waited += min(now-r.seenAt, 2*time.Second) // The promoter itself may have been suspended.
	}
	if !isActive || count != r.count {
		r.activeSince = now
	}
	if now-r.activeSince >= steadyRun {
		r.inRow, r.waited = 0, 0
	}
	r.seenAt, r.count = now, count
}

// IsLoop reports whether the unit is in a crash loop.
func (r *Restarts) IsLoop() bool { return r.inRow >= loopRestarts || r.waited >= loopWaiting }

// IsRecent reports whether the unit has had no steady run since its last restart.
func (r *Restarts) IsRecent() bool { return r.inRow > 0 || r.waited > 0 }

const (
	// CheckTimeout is how long one run of the check may take.
	CheckTimeout = 10 * time.Second

	checkPause    = 3 * time.Second
	checkFailures = 3                // This many failures in a row fail the service.
	checkGrace    = 30 * time.Second // A program that has just been started gets this long to pass for the first time.
)

// Checks follows the results of the command of --check.
type Checks struct {
	Since time.Duration // When the units were started.

	hasPassed bool
	inRow     int
}

// Observe records the result of one run. failure is "" if the check has passed.
func (c *Checks) Observe(now time.Duration, failure string) Condition {
	if failure == "" {
		c.hasPassed, c.inRow = true, 0
		return Condition{}
	}
	c.inRow++
	if c.inRow < checkFailures || !c.hasPassed && now-c.Since < checkGrace {
		return Condition{IsDegraded: true}
	}
	return Condition{Failure: failure, NeedsRestart: true}
}

// Pause returns the time until the next run. A move waits for the first pass, so the runs before it follow closely.
func (c *Checks) Pause() time.Duration {
	if !c.hasPassed {
		return time.Second
	}
	return checkPause
}
