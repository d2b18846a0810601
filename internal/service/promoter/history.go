package promoter

import (
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file records where the service has run. A tenure is one period in which a node had the service. The promoters
// exchange their newest tenures in notes, which are short status messages, so that every node has the whole history.

// A historyTracker maintains the history of the service as this node knows it. It does no I/O.
type historyTracker struct {
	node    string
	history servicefile.History
	current *servicefile.Tenure // The current tenure on this node, or nil.
}

// resumeHistory returns a tracker for a stored history. hasService is true if the previous promoter has left the
// service running on this node. Any other open tenure of this node was ended by a crash.
func resumeHistory(node string, h servicefile.History, hasService bool, now time.Time) historyTracker {
	c := historyTracker{node: node, history: h}
	for i, s := range h {
		switch {
		case s.Node != node || s.Ended != 0:
		case hasService && i == len(h)-1:
			c.current = &s
		default:
			c.history = c.history.End(s, now.Unix(), "the node has crashed or lost its power", true)
		}
	}
	return c
}

// mergePeers merges the tenures from the notes of the connected peers.
func (c *historyTracker) mergePeers(r *control.Resource) {
	for i := range r.Connections {
		if note := servicefile.ParseNote(r.Connections[i].Facts.ServiceNote); note != nil {
			if news := slices.DeleteFunc(note.Tenures, func(s servicefile.Tenure) bool { return slices.Contains(c.history, s) }); len(news) > 0 {
				c.history = c.history.Merge(news...)
			}
		}
	}
}

// markActive records that this node has the service. r is nil while the daemon does not answer.
func (c *historyTracker) markActive(r *control.Resource, now time.Time) {
	if c.current == nil {
		c.current = &servicefile.Tenure{Node: c.node, Began: now.Unix()}
		for slices.ContainsFunc(c.history, func(s servicefile.Tenure) bool { return s.Node == c.node && s.Began == c.current.Began }) {
			c.current.Began++
		}
		c.history = c.history.Append(*c.current)
	}
	if r == nil || !isOnlyPrimary(r) {
		return
	}
	// A node that was down may start the service before it has received all earlier tenures.
	c.history = c.history.Append(*c.current)
	for _, s := range c.history[:len(c.history)-1] {
		if s.Ended == 0 {
			c.history = c.history.End(s, c.current.Began, whyGone(r, s.Node), true)
		}
	}
}

// markStopped records the end of this node's tenure.
func (c *historyTracker) markStopped(why string, now time.Time) {
	if c.current != nil {
		c.history, c.current = c.history.End(*c.current, now.Unix(), why, false), nil
	}
}

func isOnlyPrimary(r *control.Resource) bool {
	return r.Info.Role == genl.RolePrimary && !isReplaced(r) && !slices.ContainsFunc(r.Connections, func(c control.Connection) bool {
		return c.Info.State == genl.Connected && c.Info.Role == genl.RolePrimary
	})
}

// whyGone returns the reason that a successor infers for the end of a tenure. The node's own reason replaces it if that
// arrives later.
func whyGone(r *control.Resource, node string) string {
	if slices.ContainsFunc(r.Connections, func(c control.Connection) bool { return c.Net.Name == node && c.Info.State == genl.Connected }) {
		return "the node was not Primary any more, and has given no reason"
	}
	return "the other nodes have lost it: it has crashed, lost its power, or was cut off"
}
