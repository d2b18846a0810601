package sim

import (
	"slices"
	"testing"
)

// The daemon of the Primary is replaced, and its peers follow it again as soon as their handshakes have begun. Nobody
// else can be elected then. Candidates that try all the same must not keep those handshakes from ending.
func TestPromotersLetAResumingPrimaryConnect(t *testing.T) {
	play(t, 5, func(s *stage) {
		s.primary(nD)
		s.write(nD, 0, 1)
		for _, other := range []int{nA, nB, nC, nE} {
			s.link(nD, other).Cut()
			s.link(nD, other).Reset()
		}
		s.replaceEngine(s.Nodes[nD])
		s.Run(Second / 10)
		s.healAll()
		s.Nodes[nA].Command(promotion)
		began := s.now
		promote := func(n *Node) { n.Command(promotion) }
		works := func() bool { return slices.ContainsFunc(s.Nodes, (*Node).open) }
		s.expect(s.runEagerPromoters(&Rand{uint64(s.now)}, promote, works), "no node has become Primary")
		s.expect(s.now-began < 8*Second, "the cluster has had no Primary for %d ms", (s.now-began)/1e6)
		for _, n := range s.Nodes {
			if s.resuming[n] && !n.Core.Primary() {
				s.resuming[n] = false
				s.Try(n, deposing)
			}
		}
	}, majority, clients(nE))
}
