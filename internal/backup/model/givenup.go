package model

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/view"
)

// A cluster that was forced to go on from an older disk lacks writes that the newest state has. When it has removed the
// node that sent that state, it gives the state up by a hold. The hold does three things: the state stays for good, the
// cluster's next state may follow it, and the removed nodes, whose data go on from it, are refused from then on.

// GivenUp is the holder of such a state.
const GivenUp = "given-up"

// IsGivenUp reports whether the state has that hold.
func (s *State) IsGivenUp() bool { return slices.Contains(s.Holds, GivenUp) }

// IsAheadOf reports whether the state is a copy of these volumes, and has a generation that they lack. s may be nil.
func (s *State) IsAheadOf(volumes []Volume) (isAhead bool) {
	for _, v := range volumes {
		if stored := s.Volume(v.Number); stored != nil {
			kinship := v.Lineage.To(stored.Lineage)
			if kinship == view.Unrelated {
				return false
			}
			isAhead = isAhead || kinship != view.Follows
		}
	}
	return isAhead
}

// isContinuedBy asks for all volumes, because both sides have the same generation of one that neither has written to.
func (s *State) isContinuedBy(volumes []Volume) (isShared bool) {
	for _, v := range volumes {
		if stored := s.Volume(v.Number); stored != nil {
			if its := stored.Lineage.Current; v.Lineage.Current != its && !slices.Contains(v.Lineage.Ancestors, its) {
				return false
			}
			isShared = true
		}
	}
	return isShared
}

// RefuseGivenUp returns nil unless the volumes go on from one of the states that has been given up.
func RefuseGivenUp(states []State, volumes []Volume) error {
	for _, s := range states {
		if s.IsGivenUp() && s.isContinuedBy(volumes) {
			return fmt.Errorf("%w: the cluster has removed %s, and has gone on without the writes of its backup %s, which this node has. "+
				"Run 'urbdadm destroy' on a removed node. If these data are to count after all, run 'urbdadm backup --unpin %d' with the folder", ErrForeign, s.Node, s.Name(), s.Number)
		}
	}
	return nil
}
