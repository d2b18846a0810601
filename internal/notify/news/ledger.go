package news

import (
	"cmp"
	"maps"
	"slices"
)

// Level says how bad a finding is. Its numbers are those of health.Level.
type Level int

// The levels.
const (
	OK Level = iota
	Warning
	Critical
)

func (l Level) String() string { return [...]string{"ok", "warning", "critical"}[l] }

// A Story is what a message says of a finding.
type Story struct {
	Resource string `json:"resource,omitempty"`
	Kind     string `json:"kind"`
	About    string `json:"about,omitempty"` // The nodes that the finding is about, unless it is about all.
	Reason   string `json:"reason"`
	Risk     string `json:"risk,omitempty"`
	Next     string `json:"next,omitempty"`
}

// A Sight is a finding, or the last of a row of events such as the moves of a service. An event has no end and no reminder.
type Sight struct {
	Topic string // It is the same on all nodes that see the same cause.
	Level Level
	Story Story

	Count int  // The number of the event, from 1 on. It is zero for a finding.
	At    Time // When the event has happened.
}

// A Look is all that a node sees at one time.
type Look struct {
	Sights []Sight
	// Hides reports whether a finding could be there although the look lacks it, as when the daemon does not answer. It may be nil.
	Hides func(Story) bool
}

// A Ledger has what is wrong, and what the administrator has been told of it by one way.
type Ledger struct {
	Period  Time              `json:"period"`
	Began   Time              `json:"began"`          // Earlier events are no news.
	Heard   Time              `json:"heard,omitzero"` // When the other nodes were last asked.
	Entries map[string]*entry `json:"entries"`

	Failure  string `json:"failure,omitempty"` // Why the last message has failed. It is empty after a success.
	Failures int    `json:"failures,omitzero"`
	FailedAt Time   `json:"failed,omitzero"`
}

// An entry is one topic.
type entry struct {
	Story    Story `json:"story"`
	Level    Level `json:"level"`           // That of the last sight.
	Count    int   `json:"count,omitzero"`  // That of the last event.
	IsHidden bool  `json:"hidden,omitzero"` // The last look could not tell.

	Any      spell `json:"any"`
	Critical spell `json:"critical,omitzero"`

	Owed Level   `json:"owed,omitzero"` // The worst level that has become news and is not delivered.
	Told telling `json:"told,omitzero"`
	Wait wait    `json:"wait,omitzero"`
}

// A wait is for the other nodes, which may send the news.
type wait struct {
	Since Time `json:"since,omitzero"` // When their turns have begun.
	Asked Time `json:"asked"`
	Pause Time `json:"pause"` // So long after Asked they are asked again.
}

// A telling is the last message about a topic that is known to be delivered, from any node.
type telling struct {
	At    Time  `json:"at"`
	Level Level `json:"level"`
	IsEnd bool  `json:"end,omitzero"`
	Count int   `json:"count,omitzero"`
}

// isOpen reports whether the administrator believes that the finding lasts.
func (t telling) isOpen() bool { return t.At != 0 && !t.IsEnd }

// New returns an empty ledger.
func New(now, period Time) *Ledger {
	return &Ledger{Period: period, Began: now, Entries: map[string]*entry{}}
}

// IsSound reports whether a ledger from a file or from another node may be used. l may be nil.
func (l *Ledger) IsSound() bool {
	if l == nil || l.Period <= 0 || l.Entries == nil || l.Failures < 0 {
		return false
	}
	for _, e := range l.Entries {
		if e == nil || min(e.Level, e.Owed, e.Told.Level) < OK || max(e.Level, e.Owed, e.Told.Level) > Critical || min(e.Any.Relapses, e.Critical.Relapses) < 0 {
			return false
		}
	}
	return true
}

// dates returns the dates that are set. All are in the past.
func (l *Ledger) dates() []*Time {
	dates := []*Time{&l.Began, &l.Heard, &l.FailedAt}
	for _, e := range l.Entries {
		dates = append(dates, &e.Any.Since, &e.Any.Gone, &e.Critical.Since, &e.Critical.Gone, &e.Told.At, &e.Wait.Since, &e.Wait.Asked)
	}
	return slices.DeleteFunc(dates, func(date *Time) bool { return *date == 0 })
}

// Shift turns the ledger into that of a clock which is ahead by some time.
func (l *Ledger) Shift(by Time) {
	for _, date := range l.dates() {
		*date += by
	}
}

// Observe takes a look. Of several sights with one topic, the worst counts.
func (l *Ledger) Observe(now Time, look Look) {
	latest := now
	for _, date := range l.dates() {
		latest = max(latest, *date)
	}
	l.Shift(now - latest) // If the clock has been set back, nothing may wait for it to catch up.
	seen := map[string]Sight{}
	for _, s := range look.Sights {
		if s.Level > seen[s.Topic].Level {
			seen[s.Topic] = s
		}
		if l.Entries[s.Topic] == nil || s.Count < l.Entries[s.Topic].Count { // The events may be counted anew.
			l.Entries[s.Topic] = &entry{}
		}
	}
	for topic, e := range l.Entries {
		s, isSeen := seen[topic]
		if isSeen {
			e.Story, e.Level = s.Story, s.Level
		}
		e.IsHidden = !isSeen && look.Hides != nil && look.Hides(e.Story)
		switch {
		case e.IsHidden:
		case s.Count > 0 || e.Count > 0:
			l.observeEvent(now, e, s)
		default:
			l.observeFinding(now, e, s.Level)
		}
		if l.change(now, e) == "" {
			e.Wait = wait{}
		}
		if e.Owed == OK && !e.Told.isOpen() && e.Any.Gone != 0 && now-max(e.Any.Gone, e.Told.At) >= Day {
			delete(l.Entries, topic)
		}
	}
}

func (l *Ledger) observeFinding(now Time, e *entry, level Level) {
	// An open telling does not spare a new spell its message, because another node may have told the end meanwhile.
	hasSettled := e.Any.observe(level > OK, now, l.Period)
	if hasSettled || level > OK && e.Any.IsSettled && !e.Told.isOpen() {
		e.owe(Warning)
	}
	hasSettled = e.Critical.observe(level == Critical, now, l.Period)
	if hasSettled || level == Critical && e.Critical.IsSettled && (!e.Told.isOpen() || e.Told.Level < Critical) {
		e.owe(Critical)
	}
}

// observeEvent lets an event wait for the next look too. A node that sends at once could not be seen by the others in time.
func (l *Ledger) observeEvent(now Time, e *entry, s Sight) {
	if s.Count > e.Count {
		e.Count = s.Count
		if s.At >= l.Began && s.Count > e.Told.Count && e.Owed == OK {
			e.Any.begin(now, e.Told.At, l.Period)
			e.owe(s.Level)
			return
		}
	}
	e.Any.IsSettled = e.Any.IsSettled || e.Owed > OK
	if s.Count > 0 {
		e.Any.Gone = 0
	} else if e.Any.Gone == 0 {
		e.Any.Gone = now
	}
}

func (e *entry) owe(level Level) {
	if level > e.Owed {
		e.Owed, e.Wait = level, wait{}
	}
}

// HasOpenFindings reports whether a finding that is news, or has been, still lasts.
func (l *Ledger) HasOpenFindings(now Time) bool {
	for _, e := range l.Entries {
		if e.Count == 0 && (e.Owed > OK || e.Told.isOpen()) && !e.Any.isOver(now, l.Period) {
			return true
		}
	}
	return false
}

// Change says why an item is in a message.
type Change string

// The changes.
const (
	Appeared Change = "appeared"
	Worse    Change = "worse"
	Lasts    Change = "lasts"
	Ended    Change = "ended"
	Passed   Change = "passed" // The finding has come and gone while no message could be sent.
	Happened Change = "happened"
)

// IsEnd reports whether the finding is over.
func (c Change) IsEnd() bool { return c == Ended || c == Passed }

// An Item is one piece of news.
type Item struct {
	Sight  // Its At is when the finding began. The level of a finding that is over is the last one that was news.
	Change Change
}

// change returns "" if the entry has no news.
func (l *Ledger) change(now Time, e *entry) Change {
	isOver, isOpen := e.Any.isOver(now, l.Period), e.Told.isOpen()
	switch {
	case e.Count > 0:
		if e.Owed > OK && e.Any.IsSettled && now-e.Told.At >= e.Any.calm(l.Period)/firstCalm {
			return Happened
		}
	case isOver && isOpen:
		return Ended
	case isOver && e.Owed > OK:
		return Passed
	case e.Owed == Critical && isOpen && e.Critical.Since > e.Any.Since:
		return Worse
	case e.Owed > OK:
		return Appeared
	case e.stands() && now-e.Told.At >= Day:
		return Lasts
	}
	return ""
}

// Due returns the news to send now, the worst first and the ends last. After a failure a message is due even without news,
// because only a delivery shows that the way works again.
func (l *Ledger) Due(now Time) (items []Item, isDue bool) {
	if l.Failures > 0 && now-l.FailedAt < min(Time(1)<<min(l.Failures-1, 10), longestRetry)*l.Period {
		return nil, false
	}
	for _, topic := range slices.Sorted(maps.Keys(l.Entries)) {
		e := l.Entries[topic]
		change := l.change(now, e)
		if change == "" || now-e.Wait.Asked < e.Wait.Pause {
			continue
		}
		level := e.Owed
		switch change {
		case Ended:
			level = max(level, e.Told.Level)
		case Lasts:
			level = e.Level
		case Appeared:
			level = max(level, e.Level) // The text is that of the last sight.
		}
		items = append(items, Item{Sight{Topic: topic, Level: level, Story: e.Story, Count: e.Count, At: e.Any.Since}, change})
	}
	slices.SortStableFunc(items, func(a, b Item) int { return cmp.Compare(b.Urgency(), a.Urgency()) })
	return items, len(items) > 0 || l.Failures > 0
}

// Urgency is the level of what is wrong now.
func (i Item) Urgency() Level {
	if i.Change.IsEnd() {
		return OK
	}
	return i.Level
}

// Sent notes that a message with the items of the last Due was delivered.
func (l *Ledger) Sent(now Time, items []Item) {
	l.Failure, l.Failures, l.FailedAt = "", 0, 0
	for _, i := range items {
		e := l.Entries[i.Topic]
		e.Told = telling{At: now, Level: i.Level, IsEnd: i.Change.IsEnd() || i.Count > 0, Count: i.Count}
		e.Owed, e.Wait = OK, wait{}
	}
}

// Failed notes that a message was not delivered. Its news stay due.
func (l *Ledger) Failed(now Time, why string) {
	l.Failure, l.FailedAt = why, now
	l.Failures++
}
