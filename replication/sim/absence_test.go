package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// dependents are Primaries that can't do without the node nA, and whose options say io-error.
var dependents = []struct {
	name    string
	nodes   int
	prepare func(*stage)
	setups  []setup
}{
	{"client of a pair", 2, func(*stage) {}, []setup{clients(nB)}},
	{"detached in a pair", 2, func(s *stage) { s.do(nB, detaching) }, nil},
	{"two volumes", 2, func(*stage) {}, []setup{clients(nB), twoVolumes}},
	{"detached beside a client", 3, func(s *stage) { s.do(nB, detaching) }, []setup{clients(nC)}},
	{"the other server is dead", 3, func(s *stage) { s.do(nB, detaching); s.kill(nC); s.Run(Second) }, nil},
	{"its second vote", 3, func(s *stage) { s.kill(nC); s.Run(Second) }, []setup{majority}},
	{"quorum of two", 2, func(*stage) {}, []setup{majority}},
	{"source of its resync", 2, func(s *stage) {
		s.do(nB, command{Kind: replication.CmdInvalidate, Peer: nA})
		s.syncs(nA, nB)
	}, []setup{slowly}},
}

// eachDependent plays a story for each of them.
func eachDependent(t *testing.T, story func(*stage)) {
	for _, c := range dependents {
		t.Run(c.name, func(t *testing.T) {
			play(t, c.nodes, func(s *stage) {
				s.primary(nB)
				s.write(nB, 0, 2)
				c.prepare(s)
				story(s)
			}, c.setups...)
		})
	}
}

// comesBack starts nA, and the Primary has its data again.
func (s *stage) comesBack() {
	s.start(nA)
	s.await("it is back", func() bool { return s.peer(nB, nA).Disk == state.UpToDate })
}

// A peer's engine is replaced under load: no request fails.
func TestAbsenceIsWaitedFor(t *testing.T) {
	eachDependent(t, func(s *stage) {
		for range 3 {
			left := s.Nodes[nA].Command(command{Kind: replication.CmdHandOver})
			gone, back := false, false
			s.busy(nB, func() bool {
				if left.Done && !gone {
					gone = true
					s.kill(nA)
					s.after(s.rng.Between(0, 3*Second), func() { s.start(nA); back = true })
				}
				return back
			})
			s.write(nB, 2, 2)
		}
	})
}

// If no engine follows, requests fail as the options say, 20 s late.
func TestAbsenceLasts(t *testing.T) {
	eachDependent(t, func(s *stage) {
		begin := s.now
		s.do(nA, command{Kind: replication.CmdHandOver})
		s.kill(nA)
		s.Run(Second)
		s.cantWrite(nB)
		s.expect(s.now-begin >= 20*Second && s.now-begin < 21*Second, "the write failed after %d ms", (s.now-begin)/1e6)
		begin = s.now
		s.cantWrite(nB)
		s.expect(s.now-begin < Second, "the next one waited, too")
		s.comesBack()
	})
}

// A peer that just dies is not waited for.
func TestDeathIsNoAbsence(t *testing.T) {
	eachDependent(t, func(s *stage) {
		s.kill(nA)
		s.Run(Second)
		begin := s.now
		s.cantWrite(nB)
		s.expect(s.now-begin < Second, "the write failed after %d ms", (s.now-begin)/1e6)
		s.comesBack()
	})
}

// Who is to wait by its options goes on waiting.
func TestAbsenceEndsNoSuspension(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nB)
		s.do(nB, detaching)
		s.do(nA, command{Kind: replication.CmdHandOver})
		s.kill(nA)
		op := s.hangs(nB)
		s.start(nA)
		s.ends(op, 0)
	}, func(s *stage) { s.Conf.Res.OnNoData = replication.OnDSuspendIO })
}

// A Primary that has no quorum anyway gets none by the word of a peer.
func TestAbsenceGivesNoQuorum(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nB)
		s.cut(nB, nA, nC)
		s.Run(Second)
		s.cantWrite(nB)
		s.do(nD, command{Kind: replication.CmdHandOver})
		begin := s.now
		s.cantWrite(nB)
		s.expect(s.now-begin < Second, "the write failed after %d ms", (s.now-begin)/1e6)
		s.kill(nD)
		s.secondary(nB)
	}, majority, clients(nD))
}
