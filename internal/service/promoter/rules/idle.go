package rules

import (
	"math"
	"time"
)

// This file decides how long a promoter may sleep between two steps. Normally it polls several times a second. It may
// idle only while the service runs well, here or on a peer, or while this node is told not to start it. An event that
// changes one of its Facts ends the sleep. A rule that waits for a timeout always keeps the promoter polling.
//
// A Primary never sleeps for long, because each step renews its lease: a majority's confirmation that no other node
// will be promoted for leaseTime. The lifetime of the service's floating IP addresses is derived from that lease.

const (
	// Forever is the idle time of a promoter that has nothing to do until a fact changes.
	Forever = time.Duration(math.MaxInt64)

	// maxIdle is the interval at which a Primary without floating addresses asks for a lease. The sleep uses up part of
	// confirmTimeout, after which an unconfirmed Primary stops the service. The peers monitor a Primary closely only
	// for ten seconds after its last lease request, so maxIdle has to be well below that, or a failover would have to
	// wait for ping-int.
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
		// The addresses still have to be renewed to the full lifetime that the last lease allows.
		if m.address.expires < r.ConfirmedAt+addressTTL.Truncate(time.Second) {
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
	case m.Failures > 0: // The failures have to be forgotten after stableElsewhere.
		return maxIdle
	}
	return Forever
}

// runsWell reports whether the service runs here without any trouble, on the only Primary.
func (m *Machine) runsWell(f *Facts) bool {
	r := f.Resource
	isOnlyPrimary := r.IsPrimary && r.HasQuorum && !r.IsReplaced && !r.HasRival && r.Primary == ""
	return m.Phase == Running && isOnlyPrimary && f.Condition == (Condition{}) && !m.AwaitsRetry()
}

// endIdle catches up on the timestamps that polling would have advanced during the sleep. Its result is the time up to
// which the sleep was planned, and so counts as monitored. Any time beyond that means that the promoter was stalled.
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
