package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
)

// flushes makes a flush, and tells whether it was answered at once.
func (s *stage) flushes(n int) (atOnce bool) {
	began := s.now
	s.ends(s.vol(n).Submit(replication.OpFlush, 0, 0, false, func(*operation) { atOnce = s.now-began < s.vol(n).disk.Min }), 0)
	return atOnce
}

// stableEverywhere checks a block on all disks.
func (s *stage) stableEverywhere(block int) {
	for i := range s.Nodes {
		d, at := s.vol(i).disk, block*8
		s.expect(s.clients.Has(i) || d.now.data[at] != 0 && d.stable.data[at] == d.now.data[at], "node %d: block %d is not stable", i, block)
	}
}

func noCaches(s *stage) { s.Conf.Volatile = false }

// Where no disk has a cache the acks of writes say all: a flush waits for nobody.
func TestFlushWithoutCaches(t *testing.T) {
	for nodes := 2; nodes <= 3; nodes++ {
		play(t, nodes, func(s *stage) {
			s.primary(nA)
			for b := range 10 {
				s.ends(s.submit(nA, replication.OpWrite, b), 0)
				s.expect(s.flushes(nA), "flush %d waited", b)
				s.stableEverywhere(b)
			}
		}, noCaches)
	}
}

// Nor does it end an epoch then, of a Primary with a disk or without.
func TestFlushWithoutCachesSendsNothing(t *testing.T) {
	for _, diskless := range []setup{clients(), clients(nB)} {
		play(t, 3, func(s *stage) {
			s.primary(nB)
			var flushed, barrier int64
			s.cues["n1 -> n0 P_BARRIER"] = func() { barrier = s.now }
			s.vol(nB).Submit(replication.OpWrite, 0, 8, false, func(*operation) {
				s.vol(nB).Submit(replication.OpFlush, 0, 0, false, func(*operation) { flushed = s.now })
			})
			s.Run(Second)
			s.expect(flushed > 0 && barrier > flushed+Second/20, "flushed at %d ns, and a barrier at %d", flushed, barrier)
			s.stableEverywhere(0)
		}, noCaches, diskless)
	}
}

// habitAfter is how many flushes it takes until writes get FUA.
const habitAfter = 4

// One peer with a cache is waited for, whatever the others have: by the flush at first, and then by the write.
func TestFlushOfOneCache(t *testing.T) {
	for _, diskless := range []setup{clients(), clients(nB)} {
		play(t, 3, func(s *stage) {
			s.primary(nB)
			for b := range 10 {
				s.ends(s.submit(nB, replication.OpWrite, b), 0)
				s.expect(s.flushes(nB) == (b >= habitAfter), "flush %d", b)
				s.stableEverywhere(b)
			}
		}, noCaches, diskless, func(s *stage) { s.prepare = func() { s.vol(nC).disk.Volatile = true } })
	}
}

// Who flushes after each write has his writes made stable at once, until he stops.
func TestFlushAfterEachWrite(t *testing.T) {
	for nodes := 2; nodes <= 3; nodes++ {
		play(t, nodes, func(s *stage) {
			s.primary(nA)
			for b := range 10 {
				s.ends(s.submit(nA, replication.OpWrite, b), 0)
				s.expect(s.flushes(nA) == (b >= habitAfter), "flush %d", b)
				s.stableEverywhere(b)
			}
			s.expect(s.flushes(nA), "a flush without a write waited")
			for b := 10; b < 60; b++ {
				s.ends(s.submit(nA, replication.OpWrite, b), 0)
			}
			s.expect(!s.flushes(nA), "the flush of fifty writes did not wait")
			for b := 10; b < 60; b++ {
				s.stableEverywhere(b)
			}
		})
	}
}

// What a disk got as a Secondary's is flushed for the applications of its node, too.
func TestFlushAfterFailOver(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.use(nB, 0, 1)
		s.primary(nA)
		s.ends(s.submit(nA, replication.OpWrite, 1), 0)
		s.kill(nA)
		s.Run(Second)
		s.primary(nB)
		s.flushes(nB)
		d := s.vol(nB).disk
		s.expect(d.stable.data[8] == d.now.data[8] && d.now.data[8] != 0, "the last write of the lost Primary is not stable")
	})
}
