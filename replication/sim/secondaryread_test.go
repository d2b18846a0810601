package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
)

// These tests are of rule SecondaryReads: no stale read on a Secondary.

func (s *stage) readsOn(n int) {
	s.kill(n)
	s.Nodes[n].servesReaders = true
	s.start(n)
	s.endFaults()
	s.Run(2 * Second)
	s.do(n, command{Kind: replication.CmdBeginReading})
}

// C has not noticed yet that it is cut off, and that another node has written.
func TestRecord_NoStaleReadOnASecondary(t *testing.T) {
	for _, layout := range []setup{clients(), clients(nC)} {
		play(t, 3, func(s *stage) {
			s.use(nA, 0, 1)
			s.readsOn(nC)
			s.ends(s.submit(nC, replication.OpRead, 0), 0)
			s.isolate(s.Nodes[nC])
			s.link(nA, nC).loseAt(s.Nodes[nA])
			s.link(nB, nC).loseAt(s.Nodes[nB])
			began := s.now
			s.primary(nA)
			s.expect(s.now-began < Second/2, "the reader has delayed the promotion by %d ms", (s.now-began)/1e6)
			s.write(nA, 0, 1)
			s.ends(s.submit(nC, replication.OpRead, 0), errIO)
			s.do(nC, command{Kind: replication.CmdEndReading})
		}, majority, layout)
	}
}

// A read needs a majority, and not all peers. The nodes are silent again when the reads have ended.
func TestRecord_SecondaryReadsBesideASilentPeer(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 8)
		s.readsOn(nC)
		s.Nodes[nB].Pause(Second)
		began := s.now
		var reads []*operation
		for block := range 8 {
			read := s.submit(nC, replication.OpRead, block)
			read.then = func(*operation) { s.expect(s.now-began < Second/2, "a read has waited for the paused node") }
			reads = append(reads, read)
			s.Run(1e5)
		}
		for _, read := range reads {
			s.ends(read, 0)
		}
		s.Run(25 * Second) // The nodes count up their votes after the writes (rule VoteCounter).
		clear(s.Cover)
		s.Run(120 * Second)
		s.never("sent P_VOTE")
		s.never("sent P_PEER_REPORT")
		s.do(nC, command{Kind: replication.CmdEndReading})
	}, majority)
}
