package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// These tests count how often writes wait for a disk because of the activity log.

// diskWait is how long each command of a disk takes here. The network is so much faster that it does not count.
const diskWait = Second / 50

// withLog gives the volume more extents than its log has slots, and the disks a volatile cache.
func withLog(slots uint32, extents unit.Extent) setup {
	return func(s *stage) {
		s.Conf.Sectors, s.Conf.Disk.ALExtents, s.Conf.Volatile = extents.Sector(), slots, true
		s.unused = true
	}
}

// countWaits makes A Primary, and has each command of a disk take diskWait. FUA is a write and a flush, as on SATA.
func (s *stage) countWaits() {
	s.Run(5 * Second)
	s.do(nA, command{Kind: replication.CmdNewCurrentUUID, ClearBitmap: true})
	s.Run(5 * Second)
	s.primary(nA)
	s.write(nA, 0, 1)
	s.Run(5 * Second)
	for _, n := range s.Nodes {
		for _, d := range n.vols[0].disks() {
			d.Min, d.Max = diskWait, diskWait
			d.metaDelay = func(m *replication.MetaIO) int64 {
				return diskWait * int64(flag(m.Durable)+flag(m.Durable && !m.NoFlush))
			}
		}
	}
}

// waitsOf writes to an extent, and returns how many waits that took.
func (s *stage) waitsOf(e unit.Extent) int {
	return s.keepWriting(1, 1, 8, func(int) unit.Sector { return e.Sector() })[0]
}

// keepWriting has a number of writers do all writes that next names, and returns how many waits each write took.
func (s *stage) keepWriting(writers, writes, sectors int, next func(i int) unit.Sector) (waits []int) {
	started := 0
	var write func()
	write = func() {
		if started == writes {
			return
		}
		begin, at := s.now, next(started)
		started++
		s.vol(nA).Submit(replication.OpWrite, at, sectors, false, func(op *operation) {
			s.expect(op.Errno == 0, "errno %d", op.Errno)
			waits = append(waits, int((s.now-begin+diskWait/2)/diskWait))
			s.after(1, write)
		})
	}
	for range writers {
		write()
	}
	s.Wait(600*Second, "all answers", func() bool { return len(waits) == writes })
	return waits
}

func TestMissOfTheLogTakesThreeWaits(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		for _, external := range []bool{false, true} {
			playWithoutRecovery(t, nodes, func(s *stage) {
				s.countWaits()
				flushes := 0
				for e := unit.Extent(1); e < 22; e++ {
					s.Run(8 * diskWait) // The peers report the last write as stable.
					n := s.waitsOf(e)
					s.expect(n == 3 || n == 4, "a write to extent %d of %d nodes took %d waits", e, nodes, n)
					flushes += n - 3
				}
				// Each log flushes once in a round, and the Secondaries may do so at another extent than the Primary.
				s.expect(flushes <= 3*(nodes-1), "%d misses began with a flush in three rounds through the log", flushes)
				s.expect(s.waitsOf(21) == 1, "a write inside the log waits for more than itself")
			}, withLog(7, 22), func(s *stage) { s.Conf.Meta.External = external })
		}
	}
}

// A kernel is told of no write in advance, so its transaction follows ours.
func TestMissBesideAPeerWithoutWriteIntents(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		s.countWaits()
		n := s.waitsOf(1)
		s.expect(n == 5, "%d waits", n)
	}, withLog(7, 2), func(s *stage) { s.prepare = func() { s.link(nA, nC).Release = 0 } })
}

// With several writers a miss also waits for the end of the transaction before its own. That makes four waits, however
// many writers there are, and a fifth for the few whose transaction has a flush.
func TestMissesShareTheirTransactions(t *testing.T) {
	const writers, writes, extents = 8, 160, 80
	for _, nodes := range []int{2, 3} {
		playWithoutRecovery(t, nodes, func(s *stage) {
			s.countWaits()
			order, sum := rand.New(rand.NewPCG(1, 2)).Perm(extents), 0
			for _, n := range s.keepWriting(writers, writes, 8, func(i int) unit.Sector { return unit.Extent(order[i%extents]).Sector() }) {
				sum += n
			}
			s.expect(sum < 5*writes, "%d waits for %d writes of %d nodes", sum, writes, nodes)
		}, withLog(67, extents))
	}
}

func TestStreamDoesNotWaitAtANewExtent(t *testing.T) {
	const extents, perExtent = 24, 4
	for _, nodes := range []int{2, 3} {
		playWithoutRecovery(t, nodes, func(s *stage) {
			s.countWaits()
			waits := s.keepWriting(1, extents*perExtent, unit.SectorsPerExtent/perExtent, func(i int) unit.Sector {
				return unit.Sector(i * unit.SectorsPerExtent / perExtent)
			})
			for i := 3 * perExtent; i < len(waits); i++ { // The stream is known when it is halfway through its second extent.
				s.expect(waits[i] == 1, "write %d of %d nodes took %d waits: %v", i, nodes, waits[i], waits)
			}
		}, withLog(16, extents))
	}
}
