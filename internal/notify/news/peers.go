package news

import (
	"cmp"
	"maps"
	"slices"
)

// This file has rules 4 to 6, by which several nodes send one message.

// A Peer is another node that has answered, and that is at work.
type Peer struct {
	Ledger   *Ledger // It is for the same way, and is shifted to this node's clock.
	IsBefore bool    // Its name comes before that of this node.
}

// stands reports whether this node sees a finding of which the administrator is believed to know.
func (e *entry) stands() bool { return e.Told.isOpen() && e.Any.Gone == 0 && !e.IsHidden }

// NeedsPeers reports whether it is time to ask the other nodes, and to call Hear.
func (l *Ledger) NeedsPeers(now Time) bool {
	items, _ := l.Due(now)
	return len(items) > 0 || now-l.Heard >= recheck*l.Period && slices.ContainsFunc(slices.Collect(maps.Values(l.Entries)), (*entry).stands)
}

// Hear drops the due news that other nodes have delivered, and puts off those that are another node's to send.
func (l *Ledger) Hear(now Time, peers []Peer) {
	l.Heard = now
	for topic, e := range l.Entries {
		if l.change(now, e) == "" && !e.stands() {
			continue
		}
		var views []view
		for _, p := range peers {
			if theirs := p.Ledger.Entries[topic]; theirs != nil {
				views = append(views, view{theirs, p})
			}
		}
		e.adopt(now, views)
		l.putOff(now, e, views)
	}
}

// A view is the entry that a peer has for a topic.
type view struct {
	*entry
	Peer
}

func (e *entry) spellOf(level Level) *spell {
	if level == Critical {
		return &e.Critical
	}
	return &e.Any
}

// has reports whether the peer still has the finding, at a level or a worse one.
func (v view) has(now Time, level Level) bool {
	return !v.IsHidden && !v.spellOf(level).isOver(now, v.Ledger.Period)
}

// adopt takes over the newest telling, and owes nothing more if that has told what this node would tell.
func (e *entry) adopt(now Time, views []view) {
	owed := e.spellOf(e.Owed)
	began := owed.Since // The trouble began when the first of the nodes that still have it saw it.
	for _, v := range views {
		if v.Told.Count > e.Told.Count || v.Told.Count == e.Told.Count && v.Told.At > e.Told.At {
			e.Told = v.Told
		}
		if v.has(now, e.Owed) {
			began = min(began, v.spellOf(e.Owed).Since)
		}
	}
	var isTold bool
	switch told := e.Told; {
	case e.Count > 0:
		isTold = told.Count >= e.Count
	case told.Level < e.Owed:
	case told.IsEnd:
		isTold = e.Any.Gone != 0 && told.At >= e.Any.Gone
	default:
		isTold = told.At >= began
	}
	if isTold && e.Owed > OK {
		e.Owed, e.Wait = OK, wait{}
	}
}

func (l *Ledger) putOff(now Time, e *entry, views []view) {
	change := l.change(now, e)
	if change == "" {
		return
	}
	var isHeld, isAnothersTurn, isNextWaiting bool
	for _, v := range views {
		isHeld = isHeld || change == Ended && e.Owed == OK && v.has(now, Warning)
		hasNews := v.Owed > OK || v.Ledger.change(now, v.entry) != ""
		willHaveNews := e.Count == 0 && v.has(now, e.Owed)
		actsSoon := v.Wait.Asked+v.Wait.Pause <= now+l.Period
		if v.IsBefore && actsSoon && (hasNews || willHaveNews) {
			isAnothersTurn = true
			isNextWaiting = isNextWaiting || v.Wait.Since != 0 && v.Ledger.Failures == 0 // It will send when its own wait ends.
		}
	}
	switch since := cmp.Or(e.Wait.Since, now); {
	case isHeld: // That may last for days, so the questions become rare. The turns begin when the hold has ended.
		e.Wait = wait{Asked: now, Pause: min(max((now-e.Any.Gone)/8, 1), longestHold*l.Period)}
	case isNextWaiting, isAnothersTurn && now-since < turn*l.Period:
		e.Wait = wait{Since: since, Asked: now, Pause: 1}
	default:
		e.Wait = wait{Since: since}
	}
}
