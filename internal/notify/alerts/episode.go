package alerts

// Time is a date in milliseconds since 1970, by the clock of the node that keeps the ledger, or a duration. A zero date
// means "not set".
type Time int64

// Day is the time between two reminders.
const Day Time = 24 * 3600 * 1000

// These durations are in periods. A period is the interval between two polls.
const (
	firstClearDelay = 4    // How long a finding must be absent to end. Each relapse multiplies that by four.
	maxRelapses     = 3    // The clear delay grows no further.
	flapResetPolls  = 1440 // After so long an absence, the clear delay returns to firstClearDelay.
	turnPolls       = 4    // How long a node waits for an earlier node that has the same alert pending.
	recheckPolls    = 40   // While a finding lasts, the peers are asked at this interval whether they have reported its end.
	maxRetryPolls   = 20
	maxEndWaitPolls = 240 // The longest interval between two queries about an end that waits for the peers.
)

// An episode is a period in which a finding is present, including gaps that are shorter than the clear delay.
type episode struct {
	Since       Time `json:"since,omitzero"` // Zero if there has been no episode.
	Gone        Time `json:"gone,omitzero"`  // The first poll of the current gap. Zero while the finding is present.
	IsConfirmed bool `json:"settled,omitzero"`
	Relapses    int  `json:"relapses,omitzero"`
}

func (s *episode) clearDelay(period Time) Time { return firstClearDelay * period << (2 * s.Relapses) }

func (s *episode) isOver(now, period Time) bool {
	return s.Since == 0 || s.Gone != 0 && now-s.Gone >= s.clearDelay(period)
}

// begin starts the next episode. The previous one ended at the date ended. If it had been confirmed, the new one is a
// relapse.
func (s *episode) begin(now, ended, period Time) {
	next := episode{Since: now, Relapses: s.Relapses}
	if now-ended >= flapResetPolls*period {
		next.Relapses = 0
	} else if s.IsConfirmed {
		next.Relapses = min(s.Relapses+1, maxRelapses)
	}
	*s = next
}

// observe records one poll, and reports whether that poll has confirmed the episode.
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
