package sim

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
)

// In this life the nodes keep no record. A node without its disk votes for a generation in which writes are answered.
// It then gets a sibling of that generation by a resync, and is promoted. It must heed what it has witnessed itself.
func TestWitnessIsPromotedAtADeadEnd(t *testing.T) {
	if l := LiveCluster(Options{Seed: 92038009}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// These are the same steps. Only primary --force lets the witness use the data that lack the answered write.
func TestOnlyForceLeadsOutOfADeadEnd(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.do(nB, detaching)
		s.kill(nA)
		s.Run(30 * Second)
		s.cues["n2 uuid"] = s.link(nB, nC).Cut
		s.primary(nC)
		s.cantWrite(nC)
		s.kill(nC)
		s.start(nA)
		s.Run(30 * Second)
		s.use(nA, 1, 1)
		s.kill(nA)
		s.start(nC)
		s.heal(nB, nC)
		s.attachAll()
		s.are(state.UpToDate, nB, nC)

		s.primary(nB)
		s.cantWrite(nB)
		s.secondary(nB)
		s.forNothing(func() {
			s.do(nB, byForce)
			s.write(nB, 2, 1)
			s.secondary(nB)
		})
		for _, n := range []int{nB, nC} { // The operator goes back to the data of A.
			s.kill(n)
			s.Nodes[n].provision(0)
		}
	}, majority, func(s *stage) { s.prepare = func() { s.withoutRecords() } })
}
