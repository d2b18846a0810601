package sim

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
)

// B and C are each attached twice after a power cut, before they meet. Their bits are guesses all the same, so the target
// must save the blocks that the resync changes.
func TestGuessesOutlastASecondAttach(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.powerOffAll()
		for _, n := range []int{nB, nC} {
			s.start(n)
			s.Run(Second)
			s.powerOff(n)
		}
		s.start(nB)
		s.start(nC)
		s.await("a resync", func() bool { return s.peer(nB, nC).Repl.Syncing() })
		s.are(state.UpToDate, nB, nC)
		s.expect(s.Cover[guessIsOverwritten] > 0, "the target would save no block")
	}, majority, slowly)
}
