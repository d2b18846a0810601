package rules

import (
	"time"

	"github.com/urbd/urbd/internal/pause"
)

// This file decides what happens after the service has failed on this node.
//
// Promoters do not negotiate, but a node backs off after a failure, so the other nodes get their turn. If the service
// has returned to this node twice without having worked anywhere, the other nodes are no better, and further failovers
// would only cost time.

// maxFailovers is the number of consecutive failures at which a node keeps the service, and retries it in place.
const maxFailovers = 3

// failureState counts the failures since there was last a reason to expect another node to do better.
type failureState struct {
	count int
	// The last value of Resource.FitPeers. A rise resets count.
	fitPeers     int
	retryAt      time.Duration // When the failed service is retried on this node, or 0.
	failed       Condition     // What has made the running service fail, until the failure has been handled.
	isRestart    bool          // The stop that is under way is followed by a start on this node.
	healthySince time.Duration // Since when the service has run without any sign of trouble.
	// fitPeers has been set.
	knowsPeers bool
}

// FailsEverywhere reports whether the service stays on this node although it has failed here.
func (m *Machine) FailsEverywhere() bool {
	return m.failureState.count >= maxFailovers && m.Phase != Standby
}

// AwaitsRetry reports whether the service does not work, and waits on this node for its next try.
func (m *Machine) AwaitsRetry() bool { return m.failureState.retryAt != 0 }

// MarkFailsEverywhere restores the previous promoter's finding that the service fails on every node.
func (m *Machine) MarkFailsEverywhere() { m.failureState.count = maxFailovers }

// Fail stops the service because one of its parts has failed, so that another node can take it over. If it fails on
// every node, it stays here instead, and the parts that still work keep running until the retry.
func (m *Machine) Fail(now time.Duration, why string) {
	if m.Phase == Standby || m.Phase >= Halting || m.AwaitsRetry() {
		return
	}
	m.Failures++
	m.failureState.count++
	m.Failure, m.Why = why, why
	if m.FailsEverywhere() {
		m.failureState.retryAt = now + m.failurePause()
	} else {
		m.Phase, m.since = Halting, now
	}
}

func (m *Machine) failurePause() time.Duration {
	return pause.Backoff{First: firstFailurePause, Max: lastFailurePause}.Delay(m.failureState.count - 1)
}

// ForgetFailures resets the failure counts.
func (m *Machine) ForgetFailures() { m.Failures, m.Failure, m.failureState.count = 0, "", 0 }

// observeFailures allows failovers again when an administrator intervenes, or when another node has become eligible. It
// also tracks how long the service has been healthy.
func (m *Machine) observeFailures(f *Facts) {
	t := &m.failureState
	if f.Intent != Compete {
		t.count = 0
	}
	if r := f.Resource; r != nil {
		if t.knowsPeers && r.FitPeers > t.fitPeers {
			t.count = 0
		}
		t.fitPeers, t.knowsPeers = r.FitPeers, true
	}
	if m.Phase != Running || f.Condition != (Condition{}) || m.AwaitsRetry() || t.healthySince == 0 {
		t.healthySince = f.Now
	}
}

// retry restarts a failed service in place once its backoff has expired, or stops it if it may fail over again.
func (m *Machine) retry(f *Facts) {
	t, c := &m.failureState, f.Condition
	switch {
	case t.failed.Failure != "" && c == (Condition{}): // It has recovered by itself.
		t.failed = c
	case !m.FailsEverywhere():
		m.enter(Halting, f)
	case f.Now < t.retryAt:
		return
	case m.Phase == Running && !c.NeedsRestart:
		t.failed = Condition{}
		m.enter(Launching, f)
	default:
		m.enter(Halting, f)
		t.isRestart = true
	}
	t.retryAt = 0
}
