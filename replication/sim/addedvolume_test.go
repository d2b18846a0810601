package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// In these tests a volume is added while nA is Primary, and gets its first data from another node.

// dropsSecondVolume removes volume 1 from all nodes, with its votes.
func (s *stage) dropsSecondVolume() {
	for n, node := range s.Nodes {
		s.do(n, command{Kind: replication.CmdDetach, Vol: 1, Client: s.client(node)})
		s.do(n, command{Kind: replication.CmdDelVolume, Vol: 1})
		s.truths.removed(node.vols[1])
	}
	s.Run(5 * Second)
	for _, node := range s.Nodes {
		node.vols[1].vote.data = nil
	}
}

// addsSecondVolume gives a node volume 1 on a new disk of the generation gen, or without a generation if gen is 0.
func (s *stage) addsSecondVolume(n int, gen uint64) {
	v := s.Nodes[n].vols[1]
	v.disk.wipe()
	if v.CreateMD(md.V09); gen != 0 {
		v.editMD(func(super *md.Superblock) {
			super.CurrentUUID, super.Flags = gen, super.Flags|md.Consistent|md.WasUpToDate
		})
	}
	s.do(n, command{Kind: replication.CmdNewVolume, Vol: 1, Vote: v.vote.data})
	v.Attach(s.Conf.Disk)
}

// The Primary's disk is blank, so its applications have seen no data that another disk could lack.
func TestPrimaryTakesTheFirstDataOfANewVolume(t *testing.T) {
	for name, c := range map[string]struct {
		nodes  int
		setups []setup
	}{
		"pair":             {2, nil},
		"pair with quorum": {2, []setup{majority}},
		"without quorum":   {3, nil},
		"with quorum":      {3, []setup{majority}},
		"suspending":       {3, []setup{suspending}},
	} {
		for source, gen := range map[string]uint64{"--force-resync": 0, "a disk of day 0": secondFirstDay} {
			for order, ids := range map[string][]int{"Primary first": {nA, nB, nC}, "Primary last": {nC, nB, nA}} {
				t.Run(name+", "+source+", "+order, func(t *testing.T) {
					play(t, c.nodes, func(s *stage) {
						s.dropsSecondVolume()
						s.primary(nA)
						for _, n := range ids {
							if n == nB {
								s.addsSecondVolume(n, gen)
							} else if n < c.nodes {
								s.addsSecondVolume(n, 0)
							}
							s.Run(Second)
						}
						if gen == 0 {
							s.do(nB, command{Kind: replication.CmdNewCurrentUUID, Vol: 1, Force: true})
						}
						s.await("the Primary has the data", func() bool {
							d, _ := s.Nodes[nA].vols[1].status()
							return d.Disk == state.UpToDate
						})
						s.write(nA, 0, 1)
						s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), 0)
					}, append([]setup{twoVolumes}, c.setups...)...)
				})
			}
		}
	}
}

// secondFirstDay is the generation of day 0 of volume 1.
const secondFirstDay = firstDay + 1<<48
