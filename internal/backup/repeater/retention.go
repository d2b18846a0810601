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

// This file chooses the rule by which a repeated backup keeps its states.

// isDefault reports whether nobody needs to have chosen a rule.
func isDefault(k model.Keep) bool {
	withoutMinutes := model.KeepFor(time.Hour) // A schedule that was stored for a node or a receiver of 0.4 has it.
	withoutMinutes.Last = 60
	return slices.Contains([]model.Keep{model.DefaultKeep, model.KeepFor(time.Hour), model.KeepFor(time.Minute), withoutMinutes}, k)
}

// ruleOfRound returns the rule that a round sets, or nil. A schedule that has only a default sets it with its first state, and
// then gives way to any rule that somebody chooses for the folder.
func ruleOfRound(ofSchedule *model.Keep, ofFolder model.Keep, isFirst bool) *model.Keep {
	if ofSchedule != nil && isDefault(*ofSchedule) && !isDefault(ofFolder) && !isFirst {
		return nil
	}
	return ofSchedule
}

// withRule returns a schedule whose options give a rule.
func withRule(s farcopy.Schedule, k model.Keep) *farcopy.Schedule {
	s.Options = maps.Clone(s.Options)
	for name, count := range map[string]int{"last": k.Last, "minutely": k.Minutely, "hourly": k.Hourly, "daily": k.Daily} {
		if count > 0 {
			s.Options["keep-"+name] = strconv.Itoa(count)
		}
	}
	return &s
}

// chooseRule completes a schedule that has no rule, unless a folder has a rule that somebody has chosen. It returns nil then.
func (j *Job) chooseRule(want *farcopy.Schedule) (*farcopy.Schedule, *model.Keep) {
	if j.Keep != nil {
		return want, j.Keep
	}
	if slices.ContainsFunc(j.senders(), func(n *node) bool { return n.Listing != nil && !isDefault(n.Listing.Keep) }) {
		return want, nil
	}
	k := model.KeepFor(want.Period())
	return withRule(*want, k), &k
}

// describeRule names the rule, and the states that it removes from each folder.
func (j *Job) describeRule(k *model.Keep) string {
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
			text.WriteString("The folder keeps its retention policy, " + l.Keep.String() + ".\n")
		} else if removed := l.Removes(*k, time.Now()); len(removed) > 0 {
			text.WriteString("The folder that " + n.Host + " sees has the retention policy " + l.Keep.String() + ". The change REMOVES these backups for good:\n")
			for i := range removed {
				text.WriteString("  " + removed[i].Name() + "\n")
			}
		}
	}
	return text.String()
}
