package rules

import (
	"math"
	"time"
)

// This file decides how long a promoter may idle. An idle promoter takes a step only when one of its Facts has changed.
// It idles only while no rule is waiting for a timer, so a start, a stop or a failover never depends on an event alone.

const (
	// Forever is the idle time of a promoter that has nothing to do until a fact changes.
	Forever = time.Duration(math.MaxInt64)

	// maxIdle is the interval at which a Primary without addresses asks its majority for a lease. It counts against
	// confirmTimeout. It has to be well below the ten seconds after which the peers stop monitoring a Primary that has
	// asked for no lease, or a failover would have to wait for ping-int.
	maxIdle = 5 * time.Second
	// renewalPause is a little more than the age at which the daemon asks for a new lease.
	renewalPause = 550 * time.Millisecond
)

// idleTime returns Decision.Idle. lastStep is the time of the previous step.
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
		if m.address.expires < r.ConfirmedAt+addressTTL.Truncate(time.Second) { // The addresses do not have their full lifetime from the last lease yet.
			return 0
		}
		return max(r.ConfirmedAt+renewalPause-f.Now, 0)
	case r.ConfirmedAt < lastStep-leaseTime: // The lease request of the previous step is unanswered.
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

// endIdle updates the times that the steps skipped while idle would have updated, and returns when the last of those
// steps would have run.
func (m *Machine) endIdle(f *Facts) (watchedUntil time.Duration) {
	watchedUntil = m.lastStep + min(m.idle, f.Now-m.lastStep)
	if m.idle == 0 {
		return watchedUntil
	}
	m.quorumAt = watchedUntil // A loss of quorum would have woken the promoter.
	if f.Resource == nil {    // The answer to the last lease request was lost with the daemon.
		m.confirmedAt = max(m.confirmedAt, m.lastStep)
	}
	return watchedUntil
}
