package alerts

import (
	"cmp"
	"maps"
	"slices"
)

// This file keeps several nodes from sending the same alert. Each node has a ledger of what is wrong and what was sent,
// and reads those of its peers before it sends. It drops an alert that a peer has delivered, and waits for a limited
// time if a peer whose name sorts first is about to send it. It reports the end of a finding only when no peer still
// has it. These are rules 4 to 6 of the package comment.

// A Peer is another node whose unit is running and has answered.
type Peer struct {
	Ledger   *Ledger // For the same channel, and shifted to this node's clock.
	IsBefore bool    // Its name comes before that of this node.
}

// isActive reports whether this node still observes a finding that has been reported.
func (e *entry) isActive() bool { return e.Delivered.isOpen() && e.Any.Gone == 0 && !e.IsHidden }

// NeedsPeers reports whether it is time to fetch the other nodes' ledgers, and to call MergePeers.
func (l *Ledger) NeedsPeers(now Time) bool {
	items, _ := l.Due(now)
	return len(items) > 0 || now-l.PeersAskedAt >= recheckPolls*l.Period && slices.ContainsFunc(slices.Collect(maps.Values(l.Entries)), (*entry).isActive)
}

// MergePeers drops the due alerts that other nodes have delivered, and postpones those that another node is to send.
func (l *Ledger) MergePeers(now Time, peers []Peer) {
	l.PeersAskedAt = now
	for topic, e := range l.Entries {
		if l.change(now, e) == "" && !e.isActive() {
			continue
		}
		var views []peerEntry
		for _, p := range peers {
			if theirs := p.Ledger.Entries[topic]; theirs != nil {
				views = append(views, peerEntry{theirs, p})
			}
		}
		e.adopt(now, views)
		l.postpone(now, e, views)
	}
}

// A peerEntry is the entry that a peer has for a topic.
type peerEntry struct {
	*entry
	Peer
}

func (e *entry) episodeOf(level Level) *episode {
	if level == Critical {
		return &e.Critical
	}
	return &e.Any
}

// has reports whether the peer still has the finding, at a level or a worse one.
func (v peerEntry) has(now Time, level Level) bool {
	return !v.IsHidden && !v.episodeOf(level).isOver(now, v.Ledger.Period)
}

// adopt takes over the newest sentRecord of any node. It clears Pending if that message has covered what this node
// would report.
func (e *entry) adopt(now Time, views []peerEntry) {
	owed := e.episodeOf(e.Pending)
	began := owed.Since // The episode began when the first of the nodes that still have the finding saw it.
	for _, v := range views {
		if v.Delivered.Count > e.Delivered.Count || v.Delivered.Count == e.Delivered.Count && v.Delivered.At > e.Delivered.At {
			e.Delivered = v.Delivered
		}
		if v.has(now, e.Pending) {
			began = min(began, v.episodeOf(e.Pending).Since)
		}
	}
	var isTold bool
	switch told := e.Delivered; {
	case e.Count > 0:
		isTold = told.Count >= e.Count
	case told.Level < e.Pending:
	case told.IsEnd:
		isTold = e.Any.Gone != 0 && told.At >= e.Any.Gone
	default:
		isTold = told.At >= began
	}
	if isTold && e.Pending > OK {
		e.Pending, e.Wait = OK, wait{}
	}
}

func (l *Ledger) postpone(now Time, e *entry, views []peerEntry) {
	change := l.change(now, e)
	if change == "" {
		return
	}
	var isHeld, isAnothersTurn, isNextWaiting bool
	for _, v := range views {
		isHeld = isHeld || change == Ended && e.Pending == OK && v.has(now, Warning)
		hasNews := v.Pending > OK || v.Ledger.change(now, v.entry) != ""
		willHaveNews := e.Count == 0 && v.has(now, e.Pending)
		actsSoon := v.Wait.Asked+v.Wait.Pause <= now+l.Period
		if v.IsBefore && actsSoon && (hasNews || willHaveNews) {
			isAnothersTurn = true
			isNextWaiting = isNextWaiting || v.Wait.Since != 0 && v.Ledger.Failures == 0 // It will send when its own wait ends.
		}
	}
	switch since := cmp.Or(e.Wait.Since, now); {
	case isHeld: // That may last for days, so the queries become rarer. The wait for earlier nodes begins only afterwards.
		e.Wait = wait{Asked: now, Pause: min(max((now-e.Any.Gone)/8, 1), maxEndWaitPolls*l.Period)}
	case isNextWaiting, isAnothersTurn && now-since < turnPolls*l.Period:
		e.Wait = wait{Since: since, Asked: now, Pause: 1}
	default:
		e.Wait = wait{Since: since}
	}
}
