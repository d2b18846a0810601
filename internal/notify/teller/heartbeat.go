package teller

import (
	"slices"

	"github.com/urbd/urbd/internal/notify/news"
)

// This file is for a receiver that shows a status, and that raises an alarm when it hears nothing, as Healthchecks does.
// Without heartbeats its check would go down on a quiet day, and a real failure would then tell nobody.

// These spans count periods.
const (
	heartbeatInterval = 240
	// firstHeartbeat follows a start or a message. An event has no end, so the check would otherwise stay down for long.
	firstHeartbeat = 4
)

// isHeartbeatDue is false while a message fails, because the retry carries the status.
func (t *Teller) isHeartbeatDue(now news.Time, w Way) bool {
	l := t.book.Ledgers[w.key]
	isClockSetBack := t.heartbeatAt > now+2*heartbeatInterval*l.Period
	return w.showsStatus && l.Failures == 0 && (now >= t.heartbeatAt || isClockSetBack)
}

// heartbeat returns the message that only repeats the status.
func heartbeat(node string, hasOpenFindings bool) Message {
	if hasOpenFindings {
		return plain(node, news.Warning, "not all is well", "A finding of an earlier message lasts.\n")
	}
	return plain(node, news.OK, "all is well", "No finding lasts.\n")
}

// hasOpenFindings also counts the findings of the other nodes, because all nodes share the status.
func hasOpenFindings(now news.Time, own *news.Ledger, others []news.Peer) bool {
	return own.HasOpenFindings(now) || slices.ContainsFunc(others, func(p news.Peer) bool { return p.Ledger.HasOpenFindings(now) })
}
