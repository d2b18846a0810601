package rules

import (
	"math"
	"time"
)

// This file decides how long a promoter may rest. During a rest it takes a step only when one of its Facts has changed.
// It rests only where no rule waits for a time, so a start, a stop and a fail-over never depend on an event alone.

const (
	// Forever is the rest of a promoter that has nothing to do until a fact changes.
	Forever = time.Duration(math.MaxInt64)

	// maxIdle is how often a Primary without addresses has its majority asked. It comes out of confirmTimeout. It
	// has to be well below the ten seconds after which the peers stop watching a Primary that has asked for no lease, or
	// a fail-over would wait for ping-int.
	maxIdle = 5 * time.Second
	// renewalPause is a little more than the age at which the daemon asks for a new lease.
	renewalPause = 550 * time.Millisecond
)

// idleTime returns Decision.Rest. lastStep is the time of the step before this one.
func (m *Machine) idleTime(f *Facts, lastStep time.Duration) time.Duration {
	r := f.Resource
	switch {
	case r == nil || !f.IsSettled || m.job != NoJob:
		return 0
	case m.Phase == Standby:
		return m.idleInStandby(f)
	case !m.runsWell(f):
		return 0
	case f.HasAddresses:
		if m.address.expires < r.ConfirmedAt+addressTTL.Truncate(time.Second) { // The last lease has not given them all that it can.
			return 0
		}
		return max(r.ConfirmedAt+renewalPause-f.Now, 0)
	case r.ConfirmedAt < lastStep-leaseTime: // The question of the last step has no answer.
		return 0
	}
	return maxIdle
}

func (m *Machine) idleInStandby(f *Facts) time.Duration {
	runsElsewhere := f.Resource.Primary != "" && !f.Resource.IsPrimary
	switch {
	case !runsElsewhere && f.Intent != Leave && f.Intent != Freeze:
		return 0
	case m.Failures > 0: // They are forgotten after stableElsewhere.
		return maxIdle
	}
	return Forever
}

func (m *Machine) runsWell(f *Facts) bool {
	r := f.Resource
	isOnlyPrimary := r.IsPrimary && r.HasQuorum && !r.IsReplaced && !r.HasRival && r.Primary == ""
	return m.Phase == Running && isOnlyPrimary && f.Condition == (Condition{}) && !m.AwaitsRetry()
}

// endIdle makes up for the steps that a rest has left out, and returns when the last of them would have been.
func (m *Machine) endIdle(f *Facts) (watchedUntil time.Duration) {
	watchedUntil = m.lastStep + min(m.idle, f.Now-m.lastStep)
	if m.idle == 0 {
		return watchedUntil
	}
	m.quorumAt = watchedUntil // Its loss would have ended the rest.
	if f.Resource == nil {    // The answer to the last question went with the daemon.
		m.confirmedAt = max(m.confirmedAt, m.lastStep)
	}
	return watchedUntil
}
