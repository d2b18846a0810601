package alerts

// Time is a date in milliseconds since 1970, by the clock of the node that keeps the ledger, or a span. No date is zero.
type Time int64

// Day is the time between two reminders.
const Day Time = 24 * 3600 * 1000

// These spans count periods, which are the time between two looks.
const (
	firstClearDelay = 4    // Each relapse multiplies the calm by four.
	maxRelapses     = 3    // The calm grows no further.
	flapResetPolls  = 1440 // A finding that has been away for so long begins with the first calm again.
	turnPolls       = 4    // A node waits so long for the nodes before it that have the same news.
	recheckPolls    = 40   // While a finding lasts, the other nodes are asked so often whether they have told its end.
	maxRetryPolls   = 20
	maxEndWaitPolls = 240 // The longest pause between two questions about an end that other nodes hold up.
)

// A episode is a time in which a finding is there, with the gaps that are shorter than the calm.
type episode struct {
	Since       Time `json:"since,omitzero"` // It is zero if there has been no spell.
	Gone        Time `json:"gone,omitzero"`  // The first look of the present gap. It is zero while the finding is seen.
	IsConfirmed bool `json:"settled,omitzero"`
	Relapses    int  `json:"relapses,omitzero"`
}

func (s *episode) clearDelay(period Time) Time { return firstClearDelay * period << (2 * s.Relapses) }

func (s *episode) isOver(now, period Time) bool {
	return s.Since == 0 || s.Gone != 0 && now-s.Gone >= s.clearDelay(period)
}

// begin starts the next spell. The last one has ended at a date, and counts as a relapse if it was worth a message.
func (s *episode) begin(now, ended, period Time) {
	next := episode{Since: now, Relapses: s.Relapses}
	if now-ended >= flapResetPolls*period {
		next.Relapses = 0
	} else if s.IsConfirmed {
		next.Relapses = min(s.Relapses+1, maxRelapses)
	}
	*s = next
}

// observe takes one look, and reports whether the spell has become news by it.
func (s *episode) observe(isSeen bool, now, period Time) (isConfirmed bool) {
	switch {
	case !isSeen:
		if s.Since != 0 && s.Gone == 0 {
			s.Gone = now
		}
	case s.isOver(now, period):
		s.begin(now, s.Gone, period)
	default:
		isConfirmed = !s.IsConfirmed
		s.Gone, s.IsConfirmed = 0, true
	}
	return isConfirmed
}
