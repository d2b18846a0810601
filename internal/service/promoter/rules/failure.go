package rules

import (
	"time"

	"github.com/urbd/urbd/internal/pause"
)

// This file decides what follows a failure of the service on this node.
//
// Promoters agree on nothing with each other. But a node pauses after a failure, so the others get their turn. If the service has
// come back twice without having worked anywhere, they are no better, and each further move would only cost time.

// maxFailovers is the failure in a row at which a node keeps the service.
const maxFailovers = 3

// failureState counts the failures since there was last a reason to hope for another node.
type failureState struct {
	count        int
	fitPeers     int
	retryAt      time.Duration // The service has failed and stays, and is tried again then. It is 0 otherwise.
	failed       Condition     // What has made the running service fail, until that has been dealt with.
	isRestart    bool          // The stop that is under way is followed by a start on this node.
	healthySince time.Duration // Since then the service has run without a sign of trouble.
	knowsPeers   bool
}

// FailsEverywhere reports whether the service stays on this node although it has failed here.
func (m *Machine) FailsEverywhere() bool {
	return m.failureState.count >= maxFailovers && m.Phase != Standby
}

// AwaitsRetry reports whether the service does not work, and waits on this node for its next try.
func (m *Machine) AwaitsRetry() bool { return m.failureState.retryAt != 0 }

// MarkFailsEverywhere takes over from an earlier promoter that the service fails everywhere.
func (m *Machine) MarkFailsEverywhere() { m.failureState.count = maxFailovers }

// Fail gives the service to another node, because one of its parts has failed. If it fails everywhere, it stays, and what
// still works of it is left running until the next try.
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

// ForgetFailures makes the earlier failures of the service count no more.
func (m *Machine) ForgetFailures() { m.Failures, m.Failure, m.failureState.count = 0, "", 0 }

// observeFailures lets the service move again when an administrator steps in, or when another node has become fit.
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

// retry ends the pause of a service that has stayed after its failure.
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
