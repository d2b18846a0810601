package rules

import "time"

// This file decides when a service that has been started does not work.

// A Condition is how well the service works. The zero value says that it does.
type Condition struct {
	Failure      string // Why it does not work. A second line has the last words of the program.
	NeedsRestart bool   // Starting the units that have ended would not mend the failure.
	IsDegraded   bool   // It has not failed, and does not count as proven either.
}

const (
	loopRestarts = 5                // So many restarts in a row are a crash loop.
	loopWaiting  = 30 * time.Second // So is this much time in the pauses of RestartSec=.
	steadyRun    = time.Minute      // A run of this length ends the row.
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

// Observe takes a look at the unit. count is NRestarts, which a start by hand sets to 0.
func (r *Restarts) Observe(now time.Duration, count uint32, isActive, isWaiting bool) {
	if r.seenAt == 0 {
		r.seenAt, r.count, r.activeSince = now, count, now
	}
	if count > r.count {
		r.inRow += count - r.count
	}
	if isWaiting {
		r.waited += min(now-r.seenAt, 2*time.Second) // The promoter may have stood still.
	}
	if !isActive || count != r.count {
		r.activeSince = now
	}
	if now-r.activeSince >= steadyRun {
		r.inRow, r.waited = 0, 0
	}
	r.seenAt, r.count = now, count
}

// IsLoop reports whether the restarts do not help.
func (r *Restarts) IsLoop() bool { return r.inRow >= loopRestarts || r.waited >= loopWaiting }

// IsRecent reports whether the unit has had no steady run since its last restart.
func (r *Restarts) IsRecent() bool { return r.inRow > 0 || r.waited > 0 }

const (
	// CheckTimeout is how long one run of the check may take.
	CheckTimeout = 10 * time.Second

	checkPause    = 3 * time.Second
	checkFailures = 3                // So many failures in a row count.
	checkGrace    = 30 * time.Second // A program that has just been started gets this long to pass for the first time.
)

// Checks follows the results of the command of --check.
type Checks struct {
	Since time.Duration // When the units were started.

	hasPassed bool
	inRow     int
}

// Observe takes the result of one run. failure is "" if the check has passed.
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
