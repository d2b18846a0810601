package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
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
