package alerts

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

// A Details is what a message says of a finding.
type Details struct {
	Resource string `json:"resource,omitempty"`
	Kind     string `json:"kind"`
	About    string `json:"about,omitempty"` // The nodes that the finding is about, unless it is about all.
	Reason   string `json:"reason"`
	Risk     string `json:"risk,omitempty"`
	Next     string `json:"next,omitempty"`
}

// A Observation is a finding, or the last of a row of events such as the moves of a service. An event has no end and no reminder.
type Observation struct {
	Topic   string // It is the same on all nodes that see the same cause.
	Level   Level
	Details Details

	Count int  // The number of the event, from 1 on. It is zero for a finding.
	At    Time // When the event has happened.
}

// A Poll is all that a node sees at one time.
type Poll struct {
	Observations []Observation
	// Hides reports whether a finding could be there although the look lacks it, as when the daemon does not answer. It may be nil.
	Hides func(Details) bool
}

// A Ledger has what is wrong, and what the administrator has been told of it by one way.
type Ledger struct {
	Period       Time              `json:"period"`
	Began        Time              `json:"began"`          // Earlier events are no news.
	PeersAskedAt Time              `json:"heard,omitzero"` // When the other nodes were last asked.
	Entries      map[string]*entry `json:"entries"`

	Failure  string `json:"failure,omitempty"` // Why the last message has failed. It is empty after a success.
	Failures int    `json:"failures,omitzero"`
	FailedAt Time   `json:"failed,omitzero"`
}

// An entry is one topic.
type entry struct {
	Details  Details `json:"story"`
	Level    Level   `json:"level"`           // That of the last sight.
	Count    int     `json:"count,omitzero"`  // That of the last event.
	IsHidden bool    `json:"hidden,omitzero"` // The last look could not tell.

	Any      episode `json:"any"`
	Critical episode `json:"critical,omitzero"`

	Pending   Level      `json:"owed,omitzero"` // The worst level that has become news and is not delivered.
	Delivered sentRecord `json:"told,omitzero"`
	Wait      wait       `json:"wait,omitzero"`
}

// A wait is for the other nodes, which may send the news.
type wait struct {
	Since Time `json:"since,omitzero"` // When their turns have begun.
	Asked Time `json:"asked"`
	Pause Time `json:"pause"` // So long after Asked they are asked again.
}

// A sentRecord is the last message about a topic that is known to be delivered, from any node.
type sentRecord struct {
	At    Time  `json:"at"`
	Level Level `json:"level"`
	IsEnd bool  `json:"end,omitzero"`
	Count int   `json:"count,omitzero"`
}

// isOpen reports whether the administrator believes that the finding lasts.
func (t sentRecord) isOpen() bool { return t.At != 0 && !t.IsEnd }

// New returns an empty ledger.
func New(now, period Time) *Ledger {
	return &Ledger{Period: period, Began: now, Entries: map[string]*entry{}}
}

// IsValid reports whether a ledger from a file or from another node may be used. l may be nil.
func (l *Ledger) IsValid() bool {
	if l == nil || l.Period <= 0 || l.Entries == nil || l.Failures < 0 {
		return false
	}
	for _, e := range l.Entries {
		if e == nil || min(e.Level, e.Pending, e.Delivered.Level) < OK || max(e.Level, e.Pending, e.Delivered.Level) > Critical || min(e.Any.Relapses, e.Critical.Relapses) < 0 {
			return false
		}
	}
	return true
}

// dates returns the dates that are set. All are in the past.
func (l *Ledger) dates() []*Time {
	dates := []*Time{&l.Began, &l.PeersAskedAt, &l.FailedAt}
	for _, e := range l.Entries {
		dates = append(dates, &e.Any.Since, &e.Any.Gone, &e.Critical.Since, &e.Critical.Gone, &e.Delivered.At, &e.Wait.Since, &e.Wait.Asked)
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
func (l *Ledger) Observe(now Time, poll Poll) {
	latest := now
	for _, date := range l.dates() {
		latest = max(latest, *date)
	}
	l.Shift(now - latest) // If the clock has been set back, nothing may wait for it to catch up.
	seen := map[string]Observation{}
	for _, s := range poll.Observations {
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
			e.Details, e.Level = s.Details, s.Level
		}
		e.IsHidden = !isSeen && poll.Hides != nil && poll.Hides(e.Details)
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
		if e.Pending == OK && !e.Delivered.isOpen() && e.Any.Gone != 0 && now-max(e.Any.Gone, e.Delivered.At) >= Day {
			delete(l.Entries, topic)
		}
	}
}

func (l *Ledger) observeFinding(now Time, e *entry, level Level) {
	// An open telling does not spare a new spell its message, because another node may have told the end meanwhile.
	isConfirmed := e.Any.observe(level > OK, now, l.Period)
	if isConfirmed || level > OK && e.Any.IsConfirmed && !e.Delivered.isOpen() {
		e.markPending(Warning)
	}
	isConfirmed = e.Critical.observe(level == Critical, now, l.Period)
	if isConfirmed || level == Critical && e.Critical.IsConfirmed && (!e.Delivered.isOpen() || e.Delivered.Level < Critical) {
		e.markPending(Critical)
	}
}

// observeEvent lets an event wait for the next look too. A node that sends at once could not be seen by the others in time.
func (l *Ledger) observeEvent(now Time, e *entry, s Observation) {
	if s.Count > e.Count {
		e.Count = s.Count
		if s.At >= l.Began && s.Count > e.Delivered.Count && e.Pending == OK {
			e.Any.begin(now, e.Delivered.At, l.Period)
			e.markPending(s.Level)
			return
		}
	}
	e.Any.IsConfirmed = e.Any.IsConfirmed || e.Pending > OK
	if s.Count > 0 {
		e.Any.Gone = 0
	} else if e.Any.Gone == 0 {
		e.Any.Gone = now
	}
}

func (e *entry) markPending(level Level) {
	if level > e.Pending {
		e.Pending, e.Wait = level, wait{}
	}
}

// HasOpenFindings reports whether a finding that is news, or has been, still lasts.
func (l *Ledger) HasOpenFindings(now Time) bool {
	for _, e := range l.Entries {
		if e.Count == 0 && (e.Pending > OK || e.Delivered.isOpen()) && !e.Any.isOver(now, l.Period) {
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
	Observation // Its At is when the finding began. The level of a finding that is over is the last one that was news.
	Change      Change
}

// change returns "" if the entry has no news.
func (l *Ledger) change(now Time, e *entry) Change {
	isOver, isOpen := e.Any.isOver(now, l.Period), e.Delivered.isOpen()
	switch {
	case e.Count > 0:
		if e.Pending > OK && e.Any.IsConfirmed && now-e.Delivered.At >= e.Any.clearDelay(l.Period)/firstClearDelay {
			return Happened
		}
	case isOver && isOpen:
		return Ended
	case isOver && e.Pending > OK:
		return Passed
	case e.Pending == Critical && isOpen && e.Critical.Since > e.Any.Since:
		return Worse
	case e.Pending > OK:
		return Appeared
	case e.isActive() && now-e.Delivered.At >= Day:
		return Lasts
	}
	return ""
}

// Due returns the news to send now, the worst first and the ends last. After a failure a message is due even without news,
// because only a delivery shows that the way works again.
func (l *Ledger) Due(now Time) (items []Item, isDue bool) {
	if l.Failures > 0 && now-l.FailedAt < min(Time(1)<<min(l.Failures-1, 10), maxRetryPolls)*l.Period {
		return nil, false
	}
	for _, topic := range slices.Sorted(maps.Keys(l.Entries)) {
		e := l.Entries[topic]
		change := l.change(now, e)
		if change == "" || now-e.Wait.Asked < e.Wait.Pause {
			continue
		}
		level := e.Pending
		switch change {
		case Ended:
			level = max(level, e.Delivered.Level)
		case Lasts:
			level = e.Level
		case Appeared:
			level = max(level, e.Level) // The text is that of the last sight.
		}
		items = append(items, Item{Observation{Topic: topic, Level: level, Details: e.Details, Count: e.Count, At: e.Any.Since}, change})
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
		e.Delivered = sentRecord{At: now, Level: i.Level, IsEnd: i.Change.IsEnd() || i.Count > 0, Count: i.Count}
		e.Pending, e.Wait = OK, wait{}
	}
}

// Failed notes that a message was not delivered. Its news stay due.
func (l *Ledger) Failed(now Time, why string) {
	l.Failure, l.FailedAt = why, now
	l.Failures++
}
