package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In these tests a disk is slow, and must not be taken for dead.

// spoilSlowly gives a block a bad sector that fails after the usual time of a drive.
func (s *stage) spoilSlowly(n, block int, blocksDisk bool) *Disk {
	s.spoil(n, block)
	d := s.vol(n).disk
	d.retries, d.retryBlocks = 7*Second, blocksDisk
	return d
}

func TestScrubRepairsASlowBadSectorAndKeepsTheDisk(t *testing.T) {
	for _, sick := range []int{nA, nB} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 32)
			s.Run(10 * Second)
			d := s.spoilSlowly(sick, 21, false)
			s.vol(nA).scrub(blockRange(0, 32), onlyUnreadable)
			s.Run(6 * Second)
			s.write(nA, 0, 1) // Its five seconds have only begun.
			s.Run(30 * Second)
			s.expect(len(d.unreadable) == 0, "node %d still has its bad sector", sick)
			s.never("Connected -> Timeout")
			s.never("disk-hangs")
		}, majority, clients(nC), withBadSectorRepair)
	}
}

func TestSlowBadSectorThatBlocksABusyDiskIsRepaired(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 32)
		d := s.spoilSlowly(nB, 21, true)
		s.vol(nA).scrub(blockRange(0, 32), onlyUnreadable)
		for end := s.now + 120*Second; len(d.unreadable) > 0; s.Run(Second / 2) {
			s.expect(s.now < end, "the sector is not repaired")
			took := s.takes(func() { s.write(nA, 0, 1) })
			s.expect(took < 6*Second, "a write took %d ms", took/1e6)
		}
		s.await("the disk", func() bool { return s.peer(nA, nB).Disk == state.UpToDate })
	}, majority, clients(nC), withBadSectorRepair)
}

func TestDiskThatHangsInAComparisonCostsAWriteFiveSeconds(t *testing.T) {
	for _, after := range []int64{Second, 20 * Second, 70 * Second} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 32)
			s.Run(10 * Second)
			s.vol(nB).disk.stick(hangsFor)
			s.vol(nA).scrub(blockRange(8, 8), onlyUnreadable)
			s.Run(after)
			s.expect((s.peer(nA, nB).Disk == state.UpToDate) == (after < 60*Second), "after %d s the disk is %v", after/Second, s.peer(nA, nB).Disk)
			took := s.takes(func() { s.write(nA, 0, 1) })
			s.expect(took < 6*Second, "the write took %d ms", took/1e6)
			s.Run(hangsFor)
		}, majority, withBadSectorRepair)
	}
}

func TestDiskThatHangsInAComparisonBlocksNoFailOver(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 32)
		s.Run(10 * Second)
		s.vol(nC).disk.stick(hangsFor)
		s.vol(nA).scrub(blockRange(8, 8), onlyUnreadable)
		s.Run(3 * Second)
		s.vanish(nA)
		took := s.takesOver(nB)
		s.expect(took < 7*Second, "the fail-over took %d ms", took/1e6)
		s.Run(hangsFor)
	}, majority, volatile, withBadSectorRepair)
}

func TestDiskStaysWhileALongOperationMakesProgress(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.vol(nB).disk.stick(hangsFor)
		op := s.submit(nA, replication.OpWrite, 1)
		for range 5 {
			s.Run(4 * Second)
			s.Nodes[nB].step(&replication.Event{Kind: replication.EvDiskProgress})
		}
		s.never("Connected -> Timeout")
		took := s.takes(func() { s.ends(op, 0) })
		s.expect(took < 6*Second, "after the last progress the write took %d ms", took/1e6)
		s.Run(hangsFor)
	}, majority)
}
