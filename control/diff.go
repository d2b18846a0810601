package control

import (
	"slices"

	"github.com/urbd/urbd/control/genl"
)

// Diff returns the batch of events that leads from one snapshot to the next: what
// was created from the outside in, what changed, what was destroyed from the
// inside out. Statistics alone are a change only of peer devices that are syncing
// or verifying, where they drive done:. The events point into both trees.
//
// States that came and went between two snapshots are not seen, so a Backend takes one
// after each change.
func Diff(from, to []Resource) []Event {
	var out []Event
	for i := range to {
		r := &to[i]
		if old := FindResource(from, r.Name); old != nil {
			out = append(out, changed(old, r)...)
		} else {
			out = append(out, created(r)...)
		}
	}
	for i := range from {
		if FindResource(to, from[i].Name) == nil {
			out = append(out, destroyed(&from[i])...)
		}
	}
	return out
}

func created(r *Resource) []Event {
	out := existing(r)
	for i := range out {
		out[i].Type = genl.NotifyCreate
	}
	return out
}

// destroyed mentions children before parents.
func destroyed(r *Resource) []Event {
	all := existing(r)
	out := make([]Event, 0, len(all))
	for i := len(all) - 1; i >= 0; i-- {
		all[i].Type = genl.NotifyDestroy
		out = append(out, all[i])
	}
	return out
}

// changed compares two states of one resource. Objects are matched by their ID.
func changed(from, to *Resource) []Event {
	before, after := existing(from), existing(to)
	var out []Event
	for _, e := range after {
		old := find(before, e)
		switch {
		case old == nil:
			e.Type = genl.NotifyCreate
		case differs(old, &e):
			e.Type = genl.NotifyChange
		default:
			continue
		}
		out = append(out, e)
	}
	for _, e := range slices.Backward(before) {
		if find(after, e) == nil {
			e.Type = genl.NotifyDestroy
			out = append(out, e)
		}
	}
	return out
}

// find returns the event about the same object as e. A connection that gets another name stays the same object.
func find(events []Event, e Event) *Event {
	for i := range events {
		e.ID.ConnName = events[i].ID.ConnName
		if events[i].Object == e.Object && events[i].ID == e.ID && events[i].Minor == e.Minor {
			return &events[i]
		}
	}
	return nil
}

func differs(a, b *Event) bool {
	switch a.Object {
	case ObjectResource:
		return a.Resource.Info != b.Resource.Info
	case ObjectDevice:
		return a.Device.Info != b.Device.Info
	case ObjectConnection:
		return a.Connection.Info != b.Connection.Info || a.ID.ConnName != b.ID.ConnName
	case ObjectPath:
		return a.Established != b.Established
	default:
		was, is := a.PeerDevice, b.PeerDevice
		equal := was.Stats.OutOfSync != 0 && is.Stats.OutOfSync == 0 // The copies have become equal. Writes that both nodes got from a third one can also cause that.
		stability := was.Stats.UUIDFlags != is.Stats.UUIDFlags       // may_promote depends on it.
		return was.Info != is.Info || stability || equal || is.Info.ReplState.Syncing() && was.Stats != is.Stats
	}
}
