package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

const rangeSectors = 8 * unit.SectorsPerExtent

// trimmed is a volume with room for two large ranges behind its first extent.
func trimmed(s *stage) { s.Conf.Sectors = unit.SectorsPerExtent + 2*rangeSectors }

// trims begins both ranges. The result reports whether they are answered.
func (s *stage) trims(n int, op replication.Op) (areDone func() bool) {
	first := s.vol(n).Submit(op, unit.SectorsPerExtent, int(rangeSectors), false, nil)
	second := s.vol(n).Submit(op, unit.SectorsPerExtent+rangeSectors, int(rangeSectors), true, nil)
	return func() bool { return first.Done && second.Done && first.Errno == 0 && second.Errno == 0 }
}

// crawls has a disk do one request at a time, each in a millisecond and at 64 MiB a second.
func (s *stage) crawls(n int) {
	var free int64
	s.vol(n).disk.takes = func(io *replication.DiskIO) int64 {
		free = max(free, s.now) + millisecond + int64(io.Bytes)*Second>>26
		return free - s.now
	}
}

// Applications keep about half of their commits while a slow disk writes the zeroes of a discard, also if it is a peer's.
func TestRangesGiveWay(t *testing.T) {
	playWithoutRecovery(t, 2, func(s *stage) {
		s.primary(nA)
		s.crawls(nB)
		a := s.runs(nA, 0, "wwf")
		usual := s.commitTakes(a)
		began, had := s.now, a.commits
		areDone := s.trims(nA, replication.OpDiscard)
		for !areDone() {
			last := a.commits
			s.Wait(Second/4, "the next commit", func() bool { return a.commits > last })
		}
		took, commits := s.now-began, int64(a.commits-had)
		s.expect(took < 3*Second && commits*usual > took*2/5, "%d commits of %d ns in %d ns", commits, usual, took)
		a.stops = true
	}, trimmed)
}

// Where the size of a range does not matter, the turns double, also if the link alone takes longer than a turn should.
func TestRangesGrowTheirTurns(t *testing.T) {
	playWithoutRecovery(t, 2, func(s *stage) {
		s.primary(nA)
		hardware{150 * millisecond, millisecond, millisecond}.use(s)
		a := s.runs(nA, 0, "w")
		began := s.now
		s.Wait(60*Second, "both ranges", s.trims(nA, replication.OpWriteZeroes))
		s.expect(s.now-began < 10*155*millisecond, "16 extents have taken %d ns, which is more than five turns and their pauses", s.now-began)
		a.stops = true
	}, trimmed)
}

// The rest of a range is done whatever happens between its pieces, and the copies become equal.
func TestRangesMeetFaults(t *testing.T) {
	for name, fault := range map[string]func(*stage){
		"a peer is lost":   func(s *stage) { s.cut(nA, nB) },
		"the disk is lost": func(s *stage) { s.vol(nA).Detach(true) },
		"quorum is lost":   func(s *stage) { s.cut(nA, nB, nC); s.heal(nA, nB, nC) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				for at := unit.Sector(0); at < s.Conf.Sectors; at += unit.SectorsPerExtent {
					s.ends(s.vol(nA).Submit(replication.OpWrite, at, 1, false, nil), 0)
				}
				s.crawls(nB)
				op := s.vol(nA).Submit(replication.OpDiscard, 0, int(s.Conf.Sectors), false, nil)
				s.Run(100 * millisecond)
				s.expect(!op.Done, "the range was not cut")
				fault(s)
				s.ends(op, 0)
			}, suspending, func(s *stage) { s.Conf.Sectors = 5 * unit.SectorsPerExtent })
		})
	}
}

// A request that came shortly before, as when mkfs looks for a signature, keeps the turns short but causes no pauses.
func TestRangesPauseOnlyForWhoIsThere(t *testing.T) {
	playWithoutRecovery(t, 2, func(s *stage) {
		s.primary(nA)
		s.crawls(nA)
		s.write(nA, 0, 1)
		began := s.now
		s.Wait(60*Second, "both ranges", s.trims(nA, replication.OpDiscard))
		s.expect(s.now-began < Second*5/4, "the disk needs a second, and the ranges have taken %d ns", s.now-began)
	}, trimmed)
}
