package decide

import (
	"slices"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// replacementTimeout is how long the pod of a daemon may take to be replaced. Its mounts stay meanwhile.
const replacementTimeout = 2 * time.Minute

// Timers measure for how long conditions have been true. A condition that is not asked about in a round is forgotten.
// The zero value is usable.
type Timers struct {
	now          time.Time
	since, asked map[[3]string]time.Time
}

// Begin starts a round.
func (t *Timers) Begin(now time.Time) {
	t.now, t.since, t.asked = now, t.asked, map[[3]string]time.Time{}
}

// Lasts reports whether a condition holds now, and has held in all rounds for at least that time.
func (t *Timers) Lasts(id, node, what string, holds bool, least time.Duration) bool {
	if !holds {
		return false
	}
	key := [3]string{id, node, what}
	since, isKnown := t.since[key]
	if !isKnown {
		since = t.now
	}
	t.asked[key] = since
	return t.now.Sub(since) >= least
}

// Lost returns the nodes whose pods have to move, because for the grace period those nodes have been unable to serve
// the volume while another member could. A node that is up, and only lacks its daemon or its agent, gets
// replacementTimeout instead.
func Lost(v *volume.Volume, w World, t *Timers, gracePeriod time.Duration) (nodes []string) {
	for _, m := range slices.Concat(v.Members, v.Former) {
		mayTakeOver := func(other volume.Member) bool {
			c := w.Copy(other.Node, v.ID)
			return c.IsQuorate() && c.MayPromote
		}
		isLost := v.Phase == volume.Ready && w.IsAway(v, m) && slices.ContainsFunc(v.Members, mayTakeOver)
		n := w[m.Node]
		isReplaced := n != nil && (n.Refuses || n.Report != nil && n.Report.Daemon == volume.Absent)
		// The short wait begins anew with the next daemon, which needs a moment to connect.
		isDead := t.Lasts(v.ID, m.Node, "dead", isLost && !isReplaced, gracePeriod)
		if t.Lasts(v.ID, m.Node, "lost", isLost, max(gracePeriod, replacementTimeout)) || isDead {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}
