package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

const allSectors unit.Sector = allBlocks * unit.SectorsPerBit

// roomy has disks twice as large as the volume.
func roomy(s *stage) { s.Conf.Sectors, s.Conf.Disk.DiskSize = 2*allSectors, allSectors }

func (s *stage) resize(n int, to unit.Sector, force bool) {
	s.do(n, command{Kind: replication.CmdResize, Size: to, Force: force})
	s.Conf.Disk.DiskSize = to
	s.hasSize(to)
}

func TestScenario_resize(t *testing.T) {
	story := func(s *stage) {
		s.use(nA, 0, 2)
		for _, to := range []unit.Sector{allSectors * 3 / 2, allSectors, 2 * allSectors} {
			s.chain()
			s.resize(nA, to, false)
			s.endFaults()
		}
		s.use(nB, 2*allBlocks-1, 1)
	}
	play(t, 2, story, roomy)
	play(t, 5, story, roomy, clients(nE))
}

func TestScenario_resize_after_new_current(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 2)
		s.resize(nA, 2*allSectors, false)
		s.endFaults()
		s.cut(nB, nA, nC)
		s.write(nC, allBlocks, 3)
		s.gets(nB, 3, func() { s.heal(nB, nA, nC) })
	}, roomy, clients(nC))
}

func TestScenario_resize_one(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.kill(nB)
		s.write(nC, 0, 1)
		s.vol(nB).unmade = 0
		s.start(nB)
		s.busy(nC, s.InSync)
		s.hasSize(allSectors)
	}, roomy, clients(nC), func(s *stage) {
		s.Conf.Meta.External = true
		s.prepare = func() { s.Conf.Disk.DiskSize, s.vol(nA).unmade, s.vol(nB).unmade = 0, allSectors, allSectors }
	})
}

func TestScenario_attach_while_connected_resize(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.do(nB, detaching)
		s.write(nA, 0, 3)
		s.resize(nA, 2*allSectors, true)
		s.gets(nB, allBlocks+3, s.attachAll)
	}, roomy)
}

func TestScenario_attach_while_connected_not_uptodate(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.do(nB, detaching)
		s.write(nA, 0, 3)
		s.resize(nA, 2*allSectors, true)
		s.vol(nB).editMD(func(sb *md.Superblock) { sb.Flags &^= md.WasUpToDate })
		s.gets(nB, allBlocks+3, s.attachAll)
	}, roomy)
}

func TestScenario_io_errors(t *testing.T) {
	const extent = int(unit.BitsPerExtent)
	for _, bad := range []int{nA, nB} {
		for _, anew := range []bool{false, true} {
			play(t, 2, func(s *stage) {
				s.primary(nA)
				s.vol(bad).disk.unwritable = []sectorRange{{0, 8}}
				s.write(nA, 0, 2)
				s.are(state.Diskless, bad)
				s.vol(bad).disk.endFaults()
				if anew {
					s.Nodes[bad].provision(0)
				}
				had := s.written(bad)
				s.endFaults()
				got := s.written(bad) - had
				s.expect(anew && got == 3*extent || !anew && got >= 2 && got <= extent, "node %d got %d blocks", bad, got)
			}, func(s *stage) { s.Conf.Sectors = unit.Sector(3 * extent * unit.SectorsPerBit) })
		}
	}
}

// The first promotion comes at any moment while new disks of different sizes still meet.
func TestFirstPromotionWhileConnecting(t *testing.T) {
	for seed := uint64(1); seed <= max(*clusterSeeds, 40) && !t.Failed(); seed++ {
		conf := DefaultPair()
		conf.Sectors = allSectors
		c := NewCluster(seed, 2+min(int(seed%4), 1), conf)
		run(t, c.World, func() {
			for _, n := range c.Nodes {
				n.vols[0].unmade = unit.Sector(64 * c.rng.Intn(3))
				c.Up(n)
			}
			first := c.anyNode()
			c.Wait(60*Second, "connections", func() bool {
				return !slices.ContainsFunc(first.Core.Status().Conns, func(x replication.ConnStatus) bool { return x.State != state.Connected })
			})
			c.Run(c.rng.Between(0, 1e6))
			c.Do(first, byForce)
			c.await("equal disks", c.InSync)
		})
	}
}
