package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// replacesWhatHadAWrite has a write of the Primary A become stable on B, while it is still on its way to C. Then A loses
// both nodes. B is replaced by a disk of day 0, which gets its data from C. So the new disk lacks the write, and A has no
// bit for it toward B.
func (s *stage) replacesWhatHadAWrite() *operation {
	s.primary(nA)
	s.write(nA, 0, 1)
	s.ends(s.submit(nA, replication.OpWrite, 1), 0) // The flush has to send a barrier for this write.
	s.stall(s.Nodes[nA], s.Nodes[nC], wire.Data, Second)
	write := s.submit(nA, replication.OpWrite, 100)
	s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil)
	s.Run(Second / 10)
	for _, n := range s.Nodes[nD:] {
		s.link(int(n.ID), nB).Cut()
		s.link(int(n.ID), nC).Cut()
	}
	s.link(nA, nB).Cut()
	s.kill(nB)
	s.link(nA, nB).Reset()
	s.cut(nA, nC)
	s.Nodes[nB].provision(firstDay)
	s.start(nB)
	s.await("the new disk has the generation of C", func() bool { return s.vol(nB).gen() == s.vol(nC).gen() })
	return write
}

// A loses quorum and fails the write. The disks still have to become equal, in either direction, and also if the
// daemons have forgotten all that they knew.
func TestDiskOfDayZeroLacksAFailedWriteOfItsPredecessor(t *testing.T) {
	for _, goesOnWithout := range []bool{false, true} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint("B is promoted: ", goesOnWithout, ", restarts: ", restarts), func(t *testing.T) {
				play(t, 3, func(s *stage) {
					s.ends(s.replacesWhatHadAWrite(), errIO)
					s.are(state.UpToDate, nB)
					s.do(nA, deposing)
					if goesOnWithout {
						s.use(nB, 200, 1)
					}
					if restarts {
						s.Run(Second)
						s.kill(nA)
						s.kill(nB)
						s.start(nA)
						s.start(nB)
					}
					s.heal(nA, nB)
					s.are(state.UpToDate, nA, nB)
				}, majority, provisioned(nA, nB, nC))
			})
		}
	}
}

// A keeps quorum with D and E, and answers the write. The new disk must get it.
func TestDiskOfDayZeroLacksAnAnsweredWriteOfItsPredecessor(t *testing.T) {
	play(t, 5, func(s *stage) {
		s.ends(s.replacesWhatHadAWrite(), 0)
		s.heal(nA, nB)
		s.are(state.UpToDate, nB)
	}, majority, provisioned(nA, nB, nC, nD, nE), func(s *stage) { s.Conf.Slots = 5 })
}

func TestRunWithADiskOfDayZeroBehindItsPredecessor(t *testing.T) {
	if l := RunCluster(Options{Seed: 98107571, Skewed: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
