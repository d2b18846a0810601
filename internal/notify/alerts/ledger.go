package alerts

import (
	"cmp"
	"maps"
	"slices"
)

// This file has the Ledger, which decides when an alert is due on one channel, such as mail. It has an entry for each
// topic, which is the key of one problem. An entry tracks the problem's episode, the period in which it is present, and
// the last message that was delivered about it. A message is due when the two disagree. A finding is confirmed once a
// second poll has seen it.

// Level says how bad a finding is. Its numbers are those of health.Level.
type Level int

// The levels.
const (
	OK Level = iota
	Warning
	Critical
)

func (l Level) String() string { return [...]string{"ok", "warning", "critical"}[l] }

// Details is what a message says about a finding.
type Details struct {
	Resource string `json:"resource,omitempty"`
	Kind     string `json:"kind"`
	About    string `json:"about,omitempty"` // The nodes that the finding is about, unless it is about all.
	Reason   string `json:"reason"`
	Risk     string `json:"risk,omitempty"`
	Next     string `json:"next,omitempty"`
}

// An Observation is a finding, or the latest in a series of events such as the moves of a service. An event has no end
// and no reminder.
type Observation struct {
	Topic   string // It is the same on all nodes that see the same cause.
	Level   Level
	Details Details

	Count int  // The number of the event, from 1 on. It is zero for a finding.
	At    Time // When the event has happened.
}

// A Poll is everything that a node observes at one time.
type Poll struct {
	Observations []Observation
	// Hides reports whether a finding could be present although the poll lacks it, as when the daemon does not answer.
	// It may be nil.
	Hides func(Details) bool
}

// A Ledger records what is wrong, and what the administrator has been told about it on one channel.
type Ledger struct {
	Period       Time              `json:"period"`
	Began        Time              `json:"began"`          // Earlier events are not reported.
	PeersAskedAt Time              `json:"heard,omitzero"` // When the other nodes were last asked.
	Entries      map[string]*entry `json:"entries"`

	Failure  string `json:"failure,omitempty"` // Why the last message has failed. It is empty after a success.
	Failures int    `json:"failures,omitzero"`
	FailedAt Time   `json:"failed,omitzero"`
}

// An entry is the state of one topic.
type entry struct {
	Details  Details `json:"story"`
	Level    Level   `json:"level"`           // Of the last observation.
	Count    int     `json:"count,omitzero"`  // Of the last event.
	IsHidden bool    `json:"hidden,omitzero"` // The last poll could not tell whether the finding is present.

	// The episode of the finding at any level.
	Any episode `json:"any"`
	// The episode in which it is critical.
	Critical episode `json:"critical,omitzero"`

	Pending   Level      `json:"owed,omitzero"` // The worst confirmed level that has not been delivered yet.
	Delivered sentRecord `json:"told,omitzero"`
	Wait      wait       `json:"wait,omitzero"`
}

// A wait defers a message because another node may send it.
type wait struct {
	Since Time `json:"since,omitzero"` // When the wait for the earlier nodes began.
	Asked Time `json:"asked"`
	Pause Time `json:"pause"` // The peers are asked again this long after Asked.
}

// A sentRecord describes the last message about a topic that is known to be delivered, by any node.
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

// Shift adds an offset to all dates, to convert the ledger to another clock.
func (l *Ledger) Shift(by Time) {
	for _, date := range l.dates() {
		*date += by
	}
}

// Observe records a poll. Of several observations with one topic, the worst counts.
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
		if l.Entries[s.Topic] == nil || s.Count < l.Entries[s.Topic].Count { // The count of events may have been reset.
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
	// A new episode is reported even if the last known message left the finding open, because another node may have
	// reported the end meanwhile.
	isConfirmed := e.Any.observe(level > OK, now, l.Period)
	if isConfirmed || level > OK && e.Any.IsConfirmed && !e.Delivered.isOpen() {
		e.markPending(Warning)
	}
	isConfirmed = e.Critical.observe(level == Critical, now, l.Period)
	if isConfirmed || level == Critical && e.Critical.IsConfirmed && (!e.Delivered.isOpen() || e.Delivered.Level < Critical) {
		e.markPending(Critical)
	}
}

// observeEvent records an event. Like a finding, it is sent only after the next poll, which gives the other nodes time
// to see that it is pending here.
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

// HasOpenFindings reports whether a finding that is pending or has been reported still lasts.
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

// An Item is one alert in a message.
type Item struct {
	Observation // At is when the finding began. For a finding that is over, Level is the last confirmed one.
	Change      Change
}

// change returns why the entry needs a message, or "" if it needs none.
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

// Due returns the alerts to send now, the worst first and the ends last. After a failure a message is due even without
// alerts, because only a delivery shows that the channel works again.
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
			level = max(level, e.Level) // The text is that of the last observation.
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

// Sent records that a message with the items of the last Due was delivered.
func (l *Ledger) Sent(now Time, items []Item) {
	l.Failure, l.Failures, l.FailedAt = "", 0, 0
	for _, i := range items {
		e := l.Entries[i.Topic]
		e.Delivered = sentRecord{At: now, Level: i.Level, IsEnd: i.Change.IsEnd() || i.Count > 0, Count: i.Count}
		e.Pending, e.Wait = OK, wait{}
	}
}

// Failed records that a message was not delivered. Its alerts stay due.
func (l *Ledger) Failed(now Time, why string) {
	l.Failure, l.FailedAt = why, now
	l.Failures++
}
