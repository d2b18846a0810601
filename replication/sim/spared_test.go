package sim

import (
	"cmp"
	"testing"

	"github.com/urbd/urbd/replication"
)

// A Primary learns from a transaction that a lost disk has no quorum. It has to tell its tie-breaker that it can do
// without it from then on, also if nothing else happens afterwards.
func TestPrimarySparesItsTieBreakerOnceTheOtherDiskIsLeftOut(t *testing.T) {
	defer func(was uint64) { *clusterSeeds = was }(*clusterSeeds)
	*clusterSeeds = cmp.Or(*clusterSeeds, 40) // Only with few seeds does the transaction end after the record is written.
	for delay := int64(0); delay < 200e3 && !t.Failed(); delay += 50e3 {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.kill(nB)
			s.Run(delay)
			s.submit(nA, replication.OpWrite, 1)
			s.await("a spared tie-breaker", func() bool { return s.peer(nC, nA).SparesUs })
			s.start(nB)
		}, majority, clients(nC))
	}
}
