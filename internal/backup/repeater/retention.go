package repeater

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
)

// This file chooses the retention policy of a scheduled backup.

// isDefault reports whether a policy is one of the defaults, so that no user need have chosen it.
func isDefault(k model.Retention) bool {
	withoutMinutes := model.RetentionFor(time.Hour) // A schedule that was stored for a node or a receiver of 0.4 has it.
	withoutMinutes.Last = 60
	return slices.Contains([]model.Retention{model.DefaultRetention, model.RetentionFor(time.Hour), model.RetentionFor(time.Minute), withoutMinutes}, k)
}

// retentionOfRound returns the policy that a round sets, or nil. A schedule with a default policy sets it with its
// first backup, and afterwards yields to any policy that a user chooses for the destination.
func retentionOfRound(ofSchedule *model.Retention, ofFolder model.Retention, isFirst bool) *model.Retention {
	if ofSchedule != nil && isDefault(*ofSchedule) && !isDefault(ofFolder) && !isFirst {
		return nil
	}
	return ofSchedule
}

// withRetention returns a copy of the schedule whose options give the policy k.
func withRetention(s farcopy.Schedule, k model.Retention) *farcopy.Schedule {
	s.Options = maps.Clone(s.Options)
	for name, count := range map[string]int{"last": k.Last, "minutely": k.Minutely, "hourly": k.Hourly, "daily": k.Daily} {
		if count > 0 {
			s.Options["keep-"+name] = strconv.Itoa(count)
		}
	}
	return &s
}

// chooseRetention returns the schedule and the policy that it sets. A schedule without one gets the default for its
// period, unless a user has chosen a policy for the destination. The policy is nil in that case.
func (j *Job) chooseRetention(want *farcopy.Schedule) (*farcopy.Schedule, *model.Retention) {
	if j.Retention != nil {
		return want, j.Retention
	}
	if slices.ContainsFunc(j.senders(), func(n *node) bool { return n.Listing != nil && !isDefault(n.Listing.Retention) }) {
		return want, nil
	}
	k := model.RetentionFor(want.Period())
	return withRetention(*want, k), &k
}

// describeRetention names the policy, and the backups that it removes from each folder.
func (j *Job) describeRetention(k *model.Retention) string {
	var text strings.Builder
	if k != nil {
		text.WriteString("The retention policy is " + k.String() + ".\n")
	}
	isShown := map[string]bool{}
	for _, n := range j.senders() {
		l := n.Listing
		if l == nil || isShown[l.ID] {
			continue
		}
		isShown[l.ID] = true
		if k == nil {
			text.WriteString("The folder keeps its retention policy, " + l.Retention.String() + ".\n")
		} else if removed := l.Removes(*k, time.Now()); len(removed) > 0 {
			text.WriteString("The folder that " + n.Host + " sees has the retention policy " + l.Retention.String() + ". The change REMOVES these backups for good:\n")
			for i := range removed {
				text.WriteString("  " + removed[i].Name() + "\n")
			}
		}
	}
	return text.String()
}
