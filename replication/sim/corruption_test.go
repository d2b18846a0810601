package sim

import (
	"context"
	"errors"
	"testing"

	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/badblocks"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// In these tests disks have bad sectors, or corruption, and the copies repair each other.

func withBadSectorRepair(s *stage) { s.prepare = func() { s.repairsBadSectors = true } }

func blockRange(block, blocks int) repair.Range {
	return repair.Range{Offset: uint64(block) * unit.BlockSize, Bytes: uint32(blocks) * unit.BlockSize}
}

var repairs = repair.Policy{Repair: true, Save: func(repair.Change) error { return nil }}

// spoil gives a block a bad sector.
func (s *stage) spoil(n, block int) {
	at := unit.Bit(block).Sector() + 3
	s.vol(n).disk.unreadable = append(s.vol(n).disk.unreadable, sectorRange{at, at + 1})
}

// compares returns what a node finds in a range.
func (s *stage) compares(n int, r repair.Range) (report repair.Report, err error) {
	j := s.vol(n).withCopies(func(ctx context.Context, v repair.Volume) { report, err = v.Compare(ctx, r) })
	s.await("the end of a comparison", func() bool { return j.isDone })
	return report, err
}

func TestBadSectorsOfThreeDisksAreRepairedByOneRead(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 8)
		for _, n := range []int{nA, nB, nC} {
			s.spoil(n, 5)
		}
		s.ends(s.submit(nA, replication.OpRead, 5), 0)
		s.Run(Second)
		for n := range s.Nodes {
			s.expect(len(s.vol(n).disk.unreadable) == 0, "node %d still has its bad sector", n)
		}
		s.never("-> Failed")
	}, majority, withBadSectorRepair)
}

func TestReadAcrossBadSectorsOfAllDisksWaitsForTheirRepair(t *testing.T) {
	for _, primary := range []int{nA, nC} {
		play(t, 3, func(s *stage) {
			s.primary(primary)
			s.write(primary, 0, 8)
			s.spoil(nA, 2)
			s.spoil(nB, 5)
			s.ends(s.vol(primary).Submit(replication.OpRead, 0, 64, false, nil), 0)
			s.spoil(nA, 6)
			s.spoil(nB, 6)
			took := s.takes(func() { s.ends(s.submit(primary, replication.OpRead, 6), errIO) })
			s.expect(took < 4*Second, "the read of a lost block took %d ms", took/1e6)
			s.write(primary, 6, 1)
			s.never("-> Failed")
		}, majority, clients(nC), withBadSectorRepair)
	}
}

func TestBadSectorDetachesBesideAPeerWithoutComparisons(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.repairsBadSectors = true
		s.primary(nA)
		s.write(nA, 0, 8)
		s.spoil(nA, 5)
		s.ends(s.submit(nA, replication.OpRead, 5), 0)
		s.are(state.Diskless, nA)
		_, err := s.compares(nA, blockRange(0, 8))
		s.expect(errors.Is(err, repair.ErrUnsupported), "the comparison ends with %v", err)
		s.vol(nA).disk.endFaults()
	}, majority, likeKernel(nC))
}

func TestLastGoodDiskOutlastsItsBudget(t *testing.T) {
	for _, isLast := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			want, errno := state.Diskless, int32(0)
			if isLast {
				s.do(nB, detaching)
				want, errno = state.UpToDate, errIO
			}
			for block := range badblocks.Budget {
				s.expect(s.vol(nA).Disk() == state.UpToDate, "the disk is given up after %d errors", block)
				s.spoil(nA, block)
				s.ends(s.submit(nA, replication.OpRead, block), errno)
			}
			s.are(want, nA)
			s.vol(nA).disk.endFaults()
		}, majority, clients(nC), withBadSectorRepair)
	}
}

func TestResyncWaitsAtALostBlockWithoutReadingItAllTheTime(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 40)
		s.spoil(nA, 20)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.Run(100 * Second)
		s.expect(s.peer(nB, nA).OutOfSync == unit.SectorsPerBit && s.vol(nB).Disk() == state.Inconsistent, "more than the lost block is left")
		s.expect(s.Cover["error of bad sectors, read"] < 60, "the bad sector was read %d times", s.Cover["error of bad sectors, read"])
		j := s.vol(nA).scrub(blockRange(20, 1), func(repair.Block) repair.Policy { return repair.Policy{} })
		s.await("a repair", func() bool { return j.isDone })
		s.expect(s.vol(nB).Disk() == state.Inconsistent, "the block was given up without an order")
		s.write(nA, 20, 1)
		s.are(state.UpToDate, nA, nB)
	}, majority, clients(nC), withBadSectorRepair)
}

// A disk takes its time over a bad sector, and a write to the range does not wait for that.
func TestComparisonGivesWayToAWrite(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 8)
		s.vol(nB).disk.delay = func(op replication.Op) int64 { return map[replication.Op]int64{replication.OpRead: 3 * Second}[op] }
		var err error
		j := s.vol(nA).withCopies(func(ctx context.Context, v repair.Volume) { _, err = v.Compare(ctx, blockRange(0, 16)) })
		s.Run(Second / 10)
		write := s.submit(nA, replication.OpWrite, 3)
		s.Run(Second / 4)
		s.expect(!write.Done, "the write has not waited for the comparison")
		s.Run(Second / 5)
		s.expect(write.Done && write.Errno == 0, "the write has not succeeded within 450 ms")
		s.Run(4 * Second)
		s.expect(j.isDone && errors.Is(err, repair.ErrInterrupted), "the comparison ended with %v", err)
		s.vol(nB).disk.delay = nil
	}, majority, withBadSectorRepair)
}

// The Primary's disk has been corrupted for good, and it loses its power while it writes to the same extent.
func TestCrashDoesNotSpreadWhatAScrubHasFound(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 8)
		good := s.vol(nB).disk.now.data[5*unit.SectorsPerBit]
		s.damage(nA, 5)
		s.vol(nA).disk.stable.data[5*unit.SectorsPerBit] = s.vol(nA).disk.now.data[5*unit.SectorsPerBit]
		report, err := s.compares(nA, blockRange(0, 64))
		s.expect(err == nil && len(report.Blocks) == 1 && s.peer(nA, nB).OutOfSync == 0, "%+v, %v", report, err)
		s.Run(Second)
		for _, n := range s.Nodes {
			n.Kill(true)
		}
		s.restartAll()
		s.are(state.UpToDate, nA, nB, nC)
		s.expect(s.vol(nB).disk.now.data[5*unit.SectorsPerBit] == good && s.vol(nC).disk.now.data[5*unit.SectorsPerBit] == good, "the corruption has spread")
		s.primary(nA)
		j := s.vol(nA).scrub(blockRange(0, 64), func(repair.Block) repair.Policy { return repairs })
		s.await("a repair", func() bool { return j.isDone })
	}, majority, withBadSectorRepair)
}

// An administrator who does not trust a disk any more has all of it overwritten.
func TestInvalidateOverwritesWhatAScrubHasFound(t *testing.T) {
	for _, cmd := range []struct {
		on int
		command
	}{{nB, command{Kind: replication.CmdInvalidate}}, {nA, command{Kind: replication.CmdInvalidatePeer, Peer: nB}}} {
		for _, hasPrimary := range []bool{true, false} {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 8)
				if !hasPrimary {
					s.secondary(nA)
				}
				s.damage(nB, 5)
				report, err := s.compares(nA, blockRange(0, 64))
				s.expect(err == nil && len(report.Blocks) == 1, "%+v, %v", report, err)
				s.Run(Second)
				s.do(cmd.on, cmd.command)
			}, majority, withBadSectorRepair)
		}
	}
}

func TestOnlyTheOnlyPrimaryRepairs(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 8)
		s.vol(nC).disk.corruptSector(40)
		report, _ := s.compares(nB, blockRange(0, 8))
		s.expect(len(report.Blocks) == 1, "%+v", report)
		for _, primary := range []int{-1, nA, nB} {
			if primary == nB {
				s.secondary(nA)
			}
			if primary >= 0 {
				s.primary(primary)
			}
			var err error
			j := s.vol(nB).withCopies(func(ctx context.Context, v repair.Volume) { _, err = v.Repair(ctx, report.Blocks[0], repairs) })
			s.await("a repair", func() bool { return j.isDone })
			s.expect(errors.Is(err, repair.ErrNotPrimary) == (primary != nB) && (len(s.vol(nC).disk.corrupt) == 0) == (primary == nB), "Primary %d: %v", primary, err)
		}
	}, majority, withBadSectorRepair)
}
