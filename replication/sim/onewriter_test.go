package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// These tests are ways in which two partitions could both have quorum.

// eachQuorum runs a test under quorum majority, with and without a minimum redundancy.
func eachQuorum(t *testing.T, test func(t *testing.T, quorum setup)) {
	t.Run("majority", func(t *testing.T) { test(t, majority) })
	t.Run("redundancy", func(t *testing.T) {
		test(t, func(s *stage) {
			majority(s)
			s.Conf.Res.Quorum.Redundancy = replication.QuorumMajority
		})
	})
}

// hasQuorum reports whether a node has quorum now.
func (s *stage) hasQuorum(n int) bool {
	d, _ := s.vol(n).status()
	return !d.NoQuorum
}

// onlyOneWrites fails if both nodes are Primary with quorum after each has tried to be promoted.
func (s *stage) onlyOneWrites(a, b int) {
	s.Run(30 * Second)
	writes := func(n int) bool { return s.Try(s.Nodes[n], promotion).OK() && s.hasQuorum(n) }
	s.expect(!(writes(a) && writes(b)), "nodes %d and %d are both Primary with quorum", a, b)
	s.do(a, deposing)
	s.do(b, deposing)
}

// A disk that leaves its tie-breaker last does not take the tie-breaker's vote with it.
func TestDisconnectBesideATieBreaker(t *testing.T) {
	eachQuorum(t, func(t *testing.T, quorum setup) {
		for _, order := range [][]int{{nB, nC}, {nC, nB}} {
			play(t, 3, func(s *stage) {
				s.leave(nA, order...)
				s.quorate(nB, nC)
				s.refuses(nA, promotion)
				s.use(nB, 0, 1)
			}, quorum, clients(nC))
		}
		play(t, 3, func(s *stage) {
			s.cut(nA, nB)
			s.leave(nC, nA, nB)
			s.onlyOneWrites(nA, nB)
		}, quorum, clients(nC))
	})
}

// The last peer of a Primary leaves in order. Whoever begins that, and whatever the peer misses of it, the
// peer is Outdated if the Primary goes on alone.
func TestLeavingNodeIsOutdatedBeforeItIsExcluded(t *testing.T) {
	for name, leave := range map[string]func(s *stage){
		"the commit is lost": func(s *stage) {
			s.cues["n0 <- n2 P_TWOPC_YES"] = s.link(nA, nC).Cut
			s.leave(nA, nC)
		},
		"it loses power at the commit": func(s *stage) {
			s.cues["n2 <- n0 P_TWOPC_COMMIT"] = func() { s.after(1, func() { s.Nodes[nC].Kill(true) }) }
			s.leave(nA, nC)
			s.start(nC)
		},
		"it loses power after its own commit": func(s *stage) {
			s.vol(nC).disk.stick(Second)
			s.cues["n0 <- n2 P_TWOPC_COMMIT"] = func() { s.after(1, func() { s.Nodes[nC].Kill(true) }) }
			s.Try(s.Nodes[nC], command{Kind: replication.CmdDisconnect, Peer: nA})
			s.Run(Second)
			s.link(nA, nC).Cut()
			s.restartAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachQuorum(t, func(t *testing.T, quorum setup) {
				play(t, 3, func(s *stage) {
					s.primary(nA)
					s.write(nA, 0, 1)
					s.leave(nA, nB)
					leave(s)
					s.are(state.Outdated, nB, nC)
					s.write(nA, 1, 1)
					s.refuses(nC, promotion)
				}, quorum)
			})
		})
	}
}

// A node that has left in order becomes UpToDate again beside a third node. It counts again from then on.
func TestExclusionEndsWhereAThirdNodeCouldRaiseTheDisk(t *testing.T) {
	eachQuorum(t, func(t *testing.T, quorum setup) {
		play(t, 3, func(s *stage) { // while the third node is lost
			s.primary(nA)
			s.Run(Second) // The promotion's generation is complete, so the disks stay in one generation.
			s.cut(nB, nA, nC)
			s.leave(nA, nC)
			s.heal(nB, nC)
			s.are(state.UpToDate, nC)
			s.cut(nB, nC)
			s.heal(nA, nB)
			s.leave(nA, nB)
			s.heal(nB, nC)
			s.onlyOneWrites(nA, nC)
		}, quorum)
		play(t, 3, func(s *stage) { // while nobody is Primary
			s.primary(nA)
			s.Run(Second)
			s.leave(nA, nC)
			s.secondary(nA)
			s.are(state.UpToDate, nC)
			s.cut(nB, nC)
			s.primary(nA)
			s.leave(nA, nB)
			s.heal(nB, nC)
			s.onlyOneWrites(nA, nC)
		}, quorum)
	})
}

// An excluded node comes back and is UpToDate at once. The Primary does not exclude it after a power loss.
func TestExclusionIsWithdrawnBeforeTheNodeReturns(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.leave(nA, nB, nC)
		s.vol(nA).disk.stick(3 * Second)
		s.connectAll(nil)
		s.Wait(30*Second, "a node is back", func() bool { return s.vol(nC).Disk() == state.UpToDate })
		s.isolate(s.Nodes[nA])
		s.Nodes[nA].Kill(true)
		s.vol(nA).editMD(func(super *md.Superblock) {
			s.expect(super.Peers[nC].Flags&md.PeerOutdated == 0, "the meta data still exclude a node that is UpToDate")
		})
		s.start(nA)
		s.onlyOneWrites(nA, nC)
	}, majority)
}

// An excluded node has made the connection, and its commit does not reach the Primary.
func TestExclusionEndsWithAYesToAConnection(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.leave(nC, nA, nB)
		s.cues["n0 -> n2 P_TWOPC_COMMIT"] = func() { s.isolate(s.Nodes[nC]) }
		s.do(nC, command{Kind: replication.CmdConnect, Peer: nA})
		s.do(nA, command{Kind: replication.CmdConnect, Peer: nC})
		s.onlyOneWrites(nC, nA)
	}, majority)
}

// A node whose disk hangs can't store that it is Outdated. The disconnect is refused, and changes nothing. The
// timeouts are chosen, or the Primary would drop that node.
func TestLeavingWithADiskThatHangs(t *testing.T) {
	for _, ends := range [][2]int{{nA, nB}, {nB, nA}} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.Run(Second)
			s.vol(nB).disk.stick(50 * Second)
			s.refuses(ends[0], command{Kind: replication.CmdDisconnect, Peer: uint8(ends[1])})
			s.never("timed-out")
			s.Run(50 * Second)
			s.kill(nA)
			s.kill(nB)
			s.start(nB)
			s.are(state.UpToDate, nB)
		}, majority, chosenTimeouts)
	}
}

// An excluded node agrees to the promotion of another one, which then fails. That raises no disk.
func TestFailedPromotionRaisesNoDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.leave(nA, nC)
		s.link(nB, nC).Min, s.link(nB, nC).Max = 50e6, 50e6
		s.Nodes[nA].Command(command{Kind: replication.CmdDisconnect, Peer: nB})
		s.until("n0 <- n1 P_TWOPC_YES", func() {})
		s.refuses(nC, promotion)
		s.are(state.Outdated, nB)
	}, majority, clients(nC))
}

// A client was cut off as Primary, and waits for its servers. They come back as nodes that its successor
// has excluded, before that successor has written anything.
func TestOldClientRaisesNoExcludedDisk(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.write(nD, 0, 1)
		s.cut(nD, nA, nB, nC)
		s.primary(nA)
		s.leave(nA, nB, nC)
		s.link(nD, nB).Heal()
		s.link(nD, nC).Heal()
		op := s.hangs(nD)
		s.write(nA, 1, 1)
		s.do(nD, deposing)
		s.ends(op, errIO)
	}, suspending, clients(nD))
}
