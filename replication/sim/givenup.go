package sim

import (
	"slices"

	"github.com/urbd/urbd/replication/state"
)

// An operator gives up a disk when all disks are UpToDate. That disk may still be the only one to have stored a
// generation which is being begun. If the record names that generation and the other disks then lose their power,
// no current disk is left. No answered write is lost, but the nodes cannot know that, and wait for primary --force.

// noteGivenUp remembers the generations of the disks that an operator is about to destroy.
func (s *clusterRun) noteGivenUp(n *Node) {
	for _, v := range n.vols {
		if gen := v.gen(); gen != 0 {
			s.givenUp = append(s.givenUp, givenUp{v.num, gen})
		}
	}
}

// givenUp is the generation of a disk that was replaced, invalidated or taken away.
type givenUp struct {
	vol uint16
	gen uint64
}

// gaveUpLastCurrentDisk reports whether the operator has destroyed the last disk of a generation without losing an
// answered write. No consistent disk of a running node may have that generation or a descendant, and the last write
// must not have been answered in any of those generations.
func (s *clusterRun) gaveUpLastCurrentDisk(vol uint16) bool {
	return slices.ContainsFunc(s.givenUp, func(g givenUp) bool {
		hasIt := func(n *Node) bool {
			v := n.vols[vol]
			return n.Core != nil && v.Disk() > state.Inconsistent && s.ancestry.descendsFrom(v.gen(), g.gen)
		}
		return g.vol == vol && !s.ancestry.descendsFrom(s.ancestry.truth[vol], g.gen) && !slices.ContainsFunc(s.Nodes, hasIt)
	})
}
