package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In this run the nodes keep no record. A node without its disk votes for a generation in which writes are answered.
// It then gets a sibling of that generation by a resync, and is promoted. It must heed what it remembers itself.
func TestCurrentVoterIsPromotedAtADeadEnd(t *testing.T) {
	if l := RunCluster(Options{Seed: 92038009}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// These are the same steps. Only primary --force lets the current voter use the data that lack the answered write.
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

var besideAClientWithoutRecords = []setup{majority, clients(nD), func(s *stage) { s.prepare = func() { s.withoutRecords() } }}

// forksBesideAClient has one disk begin a generation of which no other disk hears, and die. The disk good then answers
// a write in a sibling of that generation, which the client D hears of. Disk B is detached meanwhile.
func (s *stage) forksBesideAClient(deadEnd, good int) {
	s.do(nB, detaching)
	s.kill(good)
	s.Run(30 * Second)
	s.cues[fmt.Sprint("n", deadEnd, " uuid")] = func() { s.link(deadEnd, nB).Cut(); s.link(deadEnd, nD).Cut() }
	s.primary(deadEnd)
	s.cantWrite(deadEnd)
	s.kill(deadEnd)
	s.start(good)
	s.Run(30 * Second)
	s.use(good, 1, 1)
	s.kill(good)
	s.start(deadEnd)
	s.healAll()
	s.attachAll()
	s.are(state.UpToDate, nB, deadEnd)
}

// Forked disks refuse each other, but a client reaches them all. Comparing them decides nothing, so the client has to
// go by what it remembers (rule CurrentVoters).
func TestClientBetweenForkedDisks(t *testing.T) {
	orders := map[string]func(s *stage, good int){
		"promoted after the good disk is back": func(s *stage, good int) {
			s.start(good)
			s.Run(30 * Second)
			s.primary(nD)
			s.ends(s.submit(nD, replication.OpRead, 1), 0)
		},
		"promoted before that": func(s *stage, good int) {
			s.primary(nD)
			s.cantWrite(nD)
			s.start(good)
			s.Run(30 * Second)
			s.cantWrite(nD)
		},
	}
	for name, order := range orders {
		for deadEnd, good := range map[int]int{nA: nC, nC: nA} {
			t.Run(fmt.Sprint(name, "/", good), func(t *testing.T) {
				play(t, 4, func(s *stage) {
					s.forksBesideAClient(deadEnd, good)
					order(s, good)
					s.secondary(nD)
					s.givesUpTheDeadEnd(deadEnd, good)
					s.use(nD, 2, 1)
				}, besideAClientWithoutRecords...)
			})
		}
	}
}

// givesUpTheDeadEnd repairs the fork. B gets a new disk, and the other node at the dead end gives way.
func (s *stage) givesUpTheDeadEnd(deadEnd, good int) {
	s.kill(nB)
	s.discardsFor(deadEnd, good)
	s.Nodes[nB].provision(0)
	s.endFaults()
}

// discardsFor repairs a split brain that has been reported. The loser gives up its data for those of the winner.
func (s *stage) discardsFor(loser, winner int) {
	s.expect(s.Cover["handler split-brain"] > 0, "no split brain was reported")
	delete(s.Cover, "handler split-brain")
	s.connectAll(func(n, _ *Node) bool { return int(n.ID) == loser })
	s.await("one generation", func() bool { return s.vol(loser).gen() == s.vol(winner).gen() })
}

// An administrator may prefer the dead end. What the client remembers must not keep it from those data.
func TestClientUsesTheDeadEndThatWasChosen(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.forNothing(func() { s.forksBesideAClient(nA, nC) })
		s.start(nC)
		s.Run(30 * Second)
		s.discardsFor(nC, nA)
		s.endFaults()
		s.use(nD, 2, 1)
	}, besideAClientWithoutRecords...)
}

// The restarted client has forgotten the other branch, and calls the dead end settled. The current voter B does not accept
// that, so it has nothing to relay. It must not ask its peers for their status reports over and over.
func TestCurrentVoterRelaysNoDeadEnd(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.forksBesideAClient(nA, nC)
		s.kill(nD)
		s.start(nD)
		s.Run(30 * Second)
		s.primary(nD)
		s.start(nC)
		s.Run(5 * Second)
		s.cues["P_PEER_REPORT"] = func() { s.failf("the idle nodes still send status reports") }
		s.Run(Second)
		delete(s.cues, "P_PEER_REPORT")
		s.secondary(nD)
		s.givesUpTheDeadEnd(nA, nC)
	}, besideAClientWithoutRecords...)
}

func TestRunWithAClientBetweenForkedDisks(t *testing.T) {
	if l := RunCluster(Options{Seed: 75272233, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
