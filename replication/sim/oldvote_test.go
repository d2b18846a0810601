package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are of rule OldVote: a vote that is older than its disk.

// The vote of A is rolled back to a time when A was the only voter. B has become Primary since, and A starts while it is
// cut off. Its disk shows that it has lived on, by its generation or by having met B again.
func TestRecord_OldVoteGivesNoSecondWriter(t *testing.T) {
	bDies := func(s *stage) {
		s.kill(nB)
		s.Run(5 * Second)
		s.write(nA, 0, 1)
	}
	for name, c := range map[string]struct{ alone, together func(*stage) }{
		"A has followed B":              {bDies, func(s *stage) { s.secondary(nA); s.use(nB, 1, 1) }},
		"A has only synchronised B":     {bDies, func(s *stage) { s.secondary(nA) }},
		"nothing was written without B": {func(s *stage) { s.leave(nB, nC, nA); s.secondary(nA) }, func(*stage) {}},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				c.alone(s)
				s.Run(Second)
				old := s.vol(nA).vote
				s.endFaults()
				c.together(s)
				s.cut(nA, nB, nC)
				s.primary(nB)
				s.write(nB, 2, 1)
				s.vol(nA).vote.highWaterMarks.data = old.highWaterMarks.data
				s.restartsWithVote(nA, old.data)
				for range 2 {
					s.Run(10 * Second)
					s.refusesWith(nA, "is older than its disk")
					s.refuses(nA, command{Kind: replication.CmdPrimary, Auto: true})
					s.kill(nA)
					s.start(nA)
				}
				s.keepsRecordDuring(s.endFaults)
				s.secondary(nB)
				s.primary(nA)
				s.ends(s.submit(nA, replication.OpRead, 2), 0)
			}, majority, clients(nC))
		})
	}
}

// The vote of A is stored late, so its disk takes a generation first. One other voter is enough for its promotion.
func TestRecord_HonestVoteLagsToo(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 1)
		s.Run(Second)
		lagging := s.vol(nA).vote.data
		s.kill(nC)
		s.start(nC)
		s.endFaults()
		s.write(nB, 1, 1)
		s.kill(nB)
		s.restartsWithVote(nA, lagging)
		s.are(state.UpToDate, nA)
		s.Run(5 * Second)
		s.primary(nA)
		s.ends(s.submit(nA, replication.OpRead, 1), 0)
	}, majority)
}
