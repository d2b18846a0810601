package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// These tests are about when a Primary begins a generation, and when an open may promote a node.

// A node that is promoted again goes on in its own generation, unless an absent node may have seen it since.
func TestPromotedAgainInOwnGeneration(t *testing.T) {
	play(t, 3, func(s *stage) {
		writes := func(wantNew bool, when string) {
			before := s.vol(nA).gen()
			s.use(nB, 0, 1)
			s.expect(uuid.Same(before, s.vol(nA).gen()) != wantNew, "%s: a new generation is %v, want %v", when, !wantNew, wantNew)
		}
		s.leave(nC, nB, nA)
		writes(true, "after the client has left")
		writes(false, "while nothing else has happened")
		s.heal(nC, nA)
		s.leave(nC, nA)
		writes(true, "after the client has met the disk")
		writes(false, "while nothing else has happened since")
	}, clients(nB, nC))
}

// A disk that reaches the Primary only through a third node ends its resync in the moment between a demotion and
// the next promotion. It then has the Primary's generation, and does not get its writes.
func TestPromotedAgainBesideAThirdNodesResync(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nC)
		s.write(nA, 0, 1)
		s.are(state.Inconsistent, nC)
		s.secondary(nA)
		s.primary(nA)
		s.Run(Second)
		s.write(nA, 1, 1)
		s.expect(!uuid.Same(s.vol(nB).gen(), s.vol(nC).gen()), "a write was answered in the generation of a disk that lacks it")
	})
}

// A whole cluster makes its records before the first write comes. One that lacks a node waits for a write.
func TestRecord_HealthyWriteWaitsForNoRecord(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.Run(Second)
		gen := s.vol(nA).gen()
		s.write(nA, 0, 1)
		s.expect(uuid.Same(gen, s.vol(nA).gen()), "the first write has begun a generation")
		s.secondary(nA)
		s.kill(nC)
		s.primary(nA)
		s.Run(30 * Second)
		s.expect(uuid.Same(gen, s.vol(nA).gen()), "a generation has left a node behind before anything was written")
	}, majority)
}

// Without quorum, an open promotes a client that has met some node, but no disk that has yet to meet a peer.
func TestOpenWithAPeerNeverMet(t *testing.T) {
	opening := command{Kind: replication.CmdPrimary, Auto: true}
	play(t, 4, func(s *stage) {
		for _, n := range []int{nA, nC, nD} {
			s.kill(n)
		}
		s.start(nA)
		s.start(nD)
		s.await("connections", func() bool {
			return min(s.peer(nA, nB).Repl, s.peer(nD, nB).Repl, s.peer(nD, nA).Repl) == state.Established
		})
		s.are(state.UpToDate, nA, nB)
		s.refuses(nA, opening)
		s.do(nD, opening)
		s.write(nD, 0, 1)
	}, clients(nD))
}

// A generation that an administrator begins while no peer is connected serves as the one that was due.
func TestGenerationOfAnAdministratorServes(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.leave(nA, nB, nC)
		s.do(nA, command{Kind: replication.CmdNewCurrentUUID})
		gen := s.vol(nA).gen()
		s.write(nA, 1, 1)
		s.expect(uuid.Same(gen, s.vol(nA).gen()), "the write has begun one more generation")
	})
}
