package cluster

import (
	"math/bits"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file decides whether a connection between two Primaries is given up or tried again.

// Rivals describes a connection that would join more Primaries than are allowed.
type Rivals struct {
	UnderRecord    bool      // The resource has a record, or may have one.
	ForceSecondary bool      // The option on-suspended-primary-outdated is force-secondary.
	Certain        nodes.Set // The Primaries that an end of the connection knows to be more than candidates.
}

// OneGivesWay reports whether one of the Primaries is going to be demoted without an operator (rule 28).
func (r Rivals) OneGivesWay() bool { return r.UnderRecord && r.ForceSecondary }

// Last reports whether the conflict lasts, so that the connection is given up (rule 28). A candidate votes as a
// Primary while it waits for its term, and may yet lose.
func (r Rivals) Last() bool {
	hasCandidate := r.UnderRecord && bits.OnesCount64(uint64(r.Certain)) < 2
	return !hasCandidate && !r.OneGivesWay()
}
