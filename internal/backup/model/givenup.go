package model

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/view"
)

// A cluster that was forced to continue from an older disk lacks writes that the newest backup has. Once the cluster
// has removed the node that sent that backup, it gives the backup up by pinning it with the holder GivenUp. The backup
// then stays for good, the cluster's next backup may follow it, and the removed nodes, whose data descend from it, are
// refused.

// GivenUp is the holder of the pin on such a backup.
const GivenUp = "given-up"

// IsGivenUp reports whether the backup is pinned by GivenUp.
func (s *Backup) IsGivenUp() bool { return slices.Contains(s.Pins, GivenUp) }

// IsAheadOf reports whether the backup is a copy of these volumes, and has a generation that they lack. s may be nil.
func (s *Backup) IsAheadOf(volumes []Volume) (isAhead bool) {
	for _, v := range volumes {
		if stored := s.Volume(v.Number); stored != nil {
			relation := v.Generations.To(stored.Generations)
			if relation == view.Unrelated {
				return false
			}
			isAhead = isAhead || relation != view.Follows
		}
	}
	return isAhead
}

// isContinuedBy reports whether all the volumes descend from the backup. One is not enough, because both sides share
// the generation of a volume that neither has written to.
func (s *Backup) isContinuedBy(volumes []Volume) (isShared bool) {
	for _, v := range volumes {
		if stored := s.Volume(v.Number); stored != nil {
			if its := stored.Generations.Current; v.Generations.Current != its && !slices.Contains(v.Generations.Ancestors, its) {
				return false
			}
			isShared = true
		}
	}
	return isShared
}

// RefuseGivenUp returns an error if the volumes descend from a backup that has been given up.
func RefuseGivenUp(backups []Backup, volumes []Volume) error {
	for _, s := range backups {
		if s.IsGivenUp() && s.isContinuedBy(volumes) {
			return fmt.Errorf("%w: the cluster has removed %s, and has gone on without the writes of its backup %s, which this node has. "+
				"Run 'urbdadm destroy' on a removed node. If these data are to count after all, run 'urbdadm backup --unpin %d' with the folder", ErrForeign, s.Node, s.Name(), s.Number)
		}
	}
	return nil
}
