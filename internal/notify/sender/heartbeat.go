package sender

import (
	"slices"

	"github.com/urbd/urbd/internal/notify/alerts"
)

// This file serves a receiver that shows a status and raises an alarm when it hears nothing, as Healthchecks does.
// Without heartbeats its check would go down on a quiet day, and a real failure would then alert nobody.

// These durations are counts of poll periods.
const (
	heartbeatInterval = 240
	// firstHeartbeat is the delay after a start or a message. An event has no end, so the check would otherwise stay down for long.
	firstHeartbeat = 4
)

// isHeartbeatDue is false while a message fails, because the retry carries the status.
func (t *Sender) isHeartbeatDue(now alerts.Time, w Channel) bool {
	l := t.state.Ledgers[w.key]
	isClockSetBack := t.heartbeatAt > now+2*heartbeatInterval*l.Period
	return w.showsStatus && l.Failures == 0 && (now >= t.heartbeatAt || isClockSetBack)
}

// heartbeat returns the message that only repeats the status.
func heartbeat(node string, hasOpenFindings bool) Message {
	if hasOpenFindings {
		return plain(node, alerts.Warning, "not all is well", "A finding of an earlier message lasts.\n")
	}
	return plain(node, alerts.OK, "all is well", "No finding lasts.\n")
}

// hasOpenFindings also counts the findings of the other nodes, because all nodes share the status.
func hasOpenFindings(now alerts.Time, own *alerts.Ledger, others []alerts.Peer) bool {
	return own.HasOpenFindings(now) || slices.ContainsFunc(others, func(p alerts.Peer) bool { return p.Ledger.HasOpenFindings(now) })
}
