package promoter

import (
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// A chronicle keeps the history of the service as this node knows it. It does no I/O.
type chronicle struct {
	node    string
	history servicefile.History
	stay    *servicefile.Stay // The present stay on this node, or nil.
}

// resumeChronicle goes on with a stored history. hasService says that this node's last promoter has left the service
// running. Otherwise a stay of this node that has no end was ended by a crash.
func resumeChronicle(node string, h servicefile.History, hasService bool, now time.Time) chronicle {
	c := chronicle{node: node, history: h}
	for i, s := range h {
		switch {
		case s.Node != node || s.Ended != 0:
		case hasService && i == len(h)-1:
			c.stay = &s
		default:
			c.history = c.history.End(s, now.Unix(), "the node has crashed or lost its power", true)
		}
	}
	return c
}

// hear adds what the promoters of the connected peers know.
func (c *chronicle) hear(r *control.Resource) {
	for i := range r.Connections {
		if note := servicefile.ParseNote(r.Connections[i].Facts.ServiceNote); note != nil {
			if news := slices.DeleteFunc(note.Stays, func(s servicefile.Stay) bool { return slices.Contains(c.history, s) }); len(news) > 0 {
				c.history = c.history.Merge(news...)
			}
		}
	}
}

// serve notes that this node has the service. r is nil while the daemon does not answer.
func (c *chronicle) serve(r *control.Resource, now time.Time) {
	if c.stay == nil {
		c.stay = &servicefile.Stay{Node: c.node, Began: now.Unix()}
		for slices.ContainsFunc(c.history, func(s servicefile.Stay) bool { return s.Node == c.node && s.Began == c.stay.Began }) {
			c.stay.Began++
		}
		c.history = c.history.Follow(*c.stay)
	}
	if r == nil || !isOnlyPrimary(r) {
		return
	}
	// A node that was away may begin before it has heard of all earlier stays.
	c.history = c.history.Follow(*c.stay)
	for _, s := range c.history[:len(c.history)-1] {
		if s.Ended == 0 {
			c.history = c.history.End(s, c.stay.Began, whyGone(r, s.Node), true)
		}
	}
}

// leave notes that this node does not have the service any more.
func (c *chronicle) leave(why string, now time.Time) {
	if c.stay != nil {
		c.history, c.stay = c.history.End(*c.stay, now.Unix(), why, false), nil
	}
}

func isOnlyPrimary(r *control.Resource) bool {
	return r.Info.Role == genl.RolePrimary && !isReplaced(r) && !slices.ContainsFunc(r.Connections, func(c control.Connection) bool {
		return c.Info.State == genl.Connected && c.Info.Role == genl.RolePrimary
	})
}

// whyGone is what a successor knows of the end of a stay. The node's own account replaces it, if that comes.
func whyGone(r *control.Resource, node string) string {
	if slices.ContainsFunc(r.Connections, func(c control.Connection) bool { return c.Net.Name == node && c.Info.State == genl.Connected }) {
		return "the node was not Primary any more, and has given no reason"
	}
	return "the other nodes have lost it: it has crashed, lost its power, or was cut off"
}
