package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// B loses the Primary A with an answered write in its cache, and a hanging write keeps it from flushing. The promotion of
// C would wait for B, but B connects only afterwards. C's flush covers A's write, yet it waits only for C's own writes.
// So B must not count as current when it comes back from a power cut without that write.
func TestDiskFollowsNoPrimaryBeforeItHasFlushedALostOne(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.cut(nB, nC)
		s.ends(s.submit(nA, replication.OpWrite, 1), 0)
		slow := s.vol(nB).disk
		slow.stick(600 * Second)
		s.submit(nA, replication.OpWrite, 2)
		s.Run(Second / 100)
		demoted := s.Nodes[nA].Command(deposing) // The force keeps A from leaving B behind in a new generation.
		s.Run(Second)
		s.cut(nA, nB)
		s.await("the demotion", demoted.OK)

		s.primary(nC)
		s.heal(nB, nC)
		s.Run(Second)
		s.ends(s.vol(nC).Submit(replication.OpFlush, 0, 0, false, nil), 0)

		s.kill(nA)
		s.kill(nC)
		slow.cache, slow.flying, slow.stuck = nil, nil, 0
		s.Nodes[nB].Kill(true)
		s.start(nB)
		s.start(nC)
		s.Run(5 * Second)
		if s.Try(s.Nodes[nB], promotion).OK() {
			s.ends(s.submit(nB, replication.OpRead, 1), 0)
		}
	}, majority, volatileCaches, externalMetaData, clients(nC))
}

// hangNextWrite has the next write of data on a node's disk take ten minutes. All its other I/O goes on.
func (s *stage) hangNextWrite(n int) {
	disk := s.vol(n).disk
	disk.delay = func(op replication.Op) int64 {
		if op != replication.OpWrite {
			return 0
		}
		disk.delay = nil
		return 600 * Second
	}
}

// One of two Primaries dies while its last write hangs on B, so B cannot flush the answered writes before it. A flush on
// the survivor covers those writes now, and has to wait. None of the survivor's requests is with B, but the wait still has
// to end within the 42 seconds of ko-count. B must not hold the survivor up again when it has connected anew.
func TestSurvivorLeavesADiskThatHangsInItsPartnersWrite(t *testing.T) {
	for name, survivor := range map[string]setup{"with a disk": clients(), "without a disk": clients(nC)} {
		t.Run(name, func(t *testing.T) {
			play(t, 5, func(s *stage) {
				s.primary(nA)
				s.primary(nC)
				s.write(nC, 0, 1)
				s.ends(s.submit(nA, replication.OpWrite, 1), 0)
				s.hangNextWrite(nB)
				s.submit(nA, replication.OpWrite, 2)
				s.Run(Second / 100)
				s.kill(nA)
				s.Run(Second)

				flush := s.vol(nC).Submit(replication.OpFlush, 0, 0, false, nil)
				s.Wait(45*Second, "the flush", func() bool { return flush.Done })
				s.ends(flush, 0)
				hanging, _ := s.vol(nB).status()
				healthy, _ := s.vol(nD).status()
				s.expect(!uuid.Same(hanging.CurrentUUID, healthy.CurrentUUID), "B is still current, although it has not flushed")
				for range 12 {
					write := s.submit(nC, replication.OpWrite, 2)
					s.Run(10 * Second)
					s.expect(write.Done && write.Errno == 0, "a write has waited for B again")
				}
				s.expect(s.conn(nC, nB).State == state.Connected, "B has not connected anew")
				s.Run(600 * Second)
			}, majority, twoPrimaries, volatileCaches, externalMetaData, survivor)
		})
	}
}
