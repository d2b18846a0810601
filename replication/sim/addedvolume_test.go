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
		s.removesSecondVolume(n)
		s.truths.removed(node.vols[1])
	}
	s.Run(5 * Second)
	for _, node := range s.Nodes {
		node.vols[1].vote.data = nil
	}
}

// recreate wipes the disk and makes meta data of the generation gen, or without a generation if gen is 0.
func (v *Volume) recreate(gen uint64) {
	v.disk.wipe()
	v.CreateMD(md.V09)
	if gen != 0 {
		v.editMD(func(super *md.Superblock) {
			super.CurrentUUID, super.Flags = gen, super.Flags|md.Consistent|md.WasUpToDate
		})
	}
}

// addsSecondVolume gives a node volume 1 on a new disk of the generation gen, or without a generation if gen is 0.
func (s *stage) addsSecondVolume(n int, gen uint64) {
	v := s.Nodes[n].vols[1]
	v.recreate(gen)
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

// B was promoted while it lacked the volume, and its disk has missed a write. It attaches that disk before its peers
// have answered the announcement of the volume.
func TestPrimaryAddsAVolumeWithAStaleDisk(t *testing.T) {
	story := func(s *stage) {
		v := s.Nodes[nB].vols[1]
		s.removesSecondVolume(nB)
		s.primary(nA)
		s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, true, nil), 0)
		s.secondary(nA)
		s.primary(nB)
		s.takesSecondVolumeBack(nB, 0)
		s.Run(Second)
		s.ends(v.Submit(replication.OpRead, 0, 8, false, nil), 0)
		s.write(nB, 0, 1)
		s.never("conn Connected -> BrokenPipe")
	}
	t.Run("pair", func(t *testing.T) { play(t, 2, story, twoVolumes) })
	t.Run("without quorum", func(t *testing.T) { play(t, 3, story, twoVolumes) })
	t.Run("with quorum", func(t *testing.T) { play(t, 3, story, twoVolumes, majority) })
}

// The volume was removed everywhere, and from B before the last write. It comes back on B first, and then on the
// Primary. The record keeps the Primary from taking the data of B.
func TestPrimaryAddsAVolumeWithTheNewestDisk(t *testing.T) {
	for name, pause := range map[string]int64{"at once": 0, "later": Second} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				v := s.Nodes[nA].vols[1]
				s.primary(nA)
				s.removesSecondVolume(nB)
				s.ends(v.Submit(replication.OpWrite, 0, 8, true, nil), 0)
				s.secondary(nA)
				s.removesSecondVolume(nC)
				s.removesSecondVolume(nA)
				s.Run(5 * Second)
				s.primary(nA)
				for _, n := range []int{nB, nA, nC} {
					s.takesSecondVolumeBack(n, pause)
					s.Run(Second)
				}
				s.ends(v.Submit(replication.OpRead, 0, 8, false, nil), 0)
			}, twoVolumes, majority)
		})
	}
}

func (s *stage) removesSecondVolume(n int) {
	s.do(n, command{Kind: replication.CmdDetach, Vol: 1, Client: s.client(s.Nodes[n])})
	s.do(n, command{Kind: replication.CmdDelVolume, Vol: 1})
}

// takesSecondVolumeBack configures volume 1 again, and attaches its old disk after a pause.
func (s *stage) takesSecondVolumeBack(n int, pause int64) {
	v := s.Nodes[n].vols[1]
	s.Nodes[n].Command(command{Kind: replication.CmdNewVolume, Vol: 1, Vote: v.vote.data})
	if pause != 0 {
		s.Run(pause)
	}
	attach := v.Attach(s.Conf.Disk)
	s.await("the attach is answered", func() bool { return attach.Done })
	s.expect(attach.OK(), "node %d: the attach is refused: %s", n, attach.Text)
}

// Only A has the last write to volume 1, and is down. B and C are a majority, and both have old disks.
func TestOldDiskOfAnAddedVolumeServesNoRead(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.removesSecondVolume(nB)
		s.primary(nA)
		s.do(nC, command{Kind: replication.CmdDetach, Vol: 1})
		s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, true, nil), 0)
		s.secondary(nA)
		s.kill(nA)
		s.kill(nC)
		s.start(nC)
		s.Run(30 * Second)
		s.primary(nB)
		s.takesSecondVolumeBack(nB, Second)
		s.Run(5 * Second)
		read := s.Nodes[nB].vols[1].Submit(replication.OpRead, 0, 8, false, nil)
		s.Run(5 * Second)
		s.expect(!read.Done || read.Errno != 0, "the old disk has served a read")
		s.start(nA)
		s.await("the current data", s.InSync)
		s.ends(s.Nodes[nB].vols[1].Submit(replication.OpRead, 0, 8, false, nil), 0)
	}, majority, twoVolumes)
}

// The same with two Primaries, which do not lose their quorum when they hear of newer data.
func TestOldDisksOfAVolumeAddedToTwoPrimariesServeNoRead(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.removesSecondVolume(nB)
		s.primary(nA)
		s.do(nC, command{Kind: replication.CmdDetach, Vol: 1})
		s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, true, nil), 0)
		s.secondary(nA)
		s.do(nC, command{Kind: replication.CmdDelVolume, Vol: 1})
		s.kill(nA)
		s.Run(30 * Second)
		s.primary(nB)
		s.primary(nC)
		s.takesSecondVolumeBack(nB, Second)
		s.takesSecondVolumeBack(nC, Second)
		s.Run(5 * Second)
		read := s.Nodes[nB].vols[1].Submit(replication.OpRead, 0, 8, false, nil)
		s.Run(5 * Second)
		s.expect(!read.Done, "the old disk has served a read")
		s.secondary(nC)
		s.start(nA)
		s.ends(read, 0)
	}, suspending, twoVolumes, func(s *stage) { s.Conf.Net.TwoPrimaries = true })
}
