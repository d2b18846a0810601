// Package history remembers the states that a resource passes through between two calls of
// Core.Ready, so that listeners hear of each of them.
//
// One event often causes several changes: a connection breaks, so quorum is lost, so I/O is
// suspended. DRBD makes these in one step, and listeners expect them in one batch. A History
// therefore joins the changes that one event causes into one View, unless a state would be
// overwritten before any View has shown it.
package history

import "slices"

// A Field is one state of an Object.
type Field int

// Fields. Each kind of object uses some of them and leaves the others 0.
const (
	Role     Field = iota // of the resource, or of the peer of a connection
	Susp                  // of the resource
	FailIO                // of the resource
	Conn                  // of a connection
	Disk                  // of a volume, here or on a peer
	NoQuorum              // of a volume
	Repl                  // Repl and the fields below belong to a peer device.
	Pause
	Client
	Stable
	fields
)

// None stands for the volume or the peer of an object that has none.
const None = -1

// An Object is the resource (no volume, no peer), a volume, a connection, or a peer device (both).
type Object struct {
	Vol  int32
	Peer int8 // node-id
	Is   [fields]uint8
}

// A View is all objects of a resource at one moment, always in the same order.
type View []Object

// History holds the views that Take has not returned yet. Its zero value is ready for use.
type History struct {
	taken View   // The last view that Take has returned.
	views []View // The views that were noted since then, oldest first.
	cause uint64 // The event that caused the last entry of views.
}

// Note records the view now if it differs from the previous view. cause identifies the event that led to the view,
// and must not decrease from call to call. Note keeps no reference to now, and allocates nothing if nothing has
// changed.
func (h *History) Note(now View, cause uint64) {
	n := len(h.views)
	switch {
	case slices.Equal(h.at(n-1), now):
	case n > 0 && cause <= h.cause && joinable(h.at(n-2), h.at(n-1), now):
		copy(h.views[n-1], now)
	default:
		h.views, h.cause = append(h.views, slices.Clone(now)), cause
	}
}

// Settle is like Note, for changes that follow from all events so far rather than from a single event. It attributes
// these changes to the last event that changed something.
func (h *History) Settle(now View) { h.Note(now, h.cause) }

// Take returns the views that were noted since its last call, oldest first.
func (h *History) Take() []View {
	views := h.views
	h.taken, h.views = h.at(len(views)-1), nil
	return views
}

// Last returns the newest view that was noted.
func (h *History) Last() View { return h.at(len(h.views) - 1) }

func (h *History) at(i int) View {
	if i < 0 {
		return h.taken
	}
	return h.views[i]
}

// joinable takes three consecutive views. It reports whether the third can replace the second without hiding a state
// that only the second shows.
func joinable(before, last, next View) bool {
	if len(before) != len(last) || len(last) != len(next) {
		return false
	}
	for i := range last {
		b, l, n := &before[i], &last[i], &next[i]
		if b.Vol != l.Vol || b.Peer != l.Peer || l.Vol != n.Vol || l.Peer != n.Peer {
			return false
		}
		for f := range l.Is {
			if b.Is[f] != l.Is[f] && l.Is[f] != n.Is[f] {
				return false
			}
		}
	}
	return true
}
