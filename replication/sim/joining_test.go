package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests give the command disconnect when a connection's streams are up, but its transaction has not ended.

// disconnectsWhileJoining heals the link between two nodes, and has the first disconnect as soon as its streams are up.
func (s *stage) disconnectsWhileJoining(n, peer int) {
	s.link(n, peer).Heal()
	s.until(fmt.Sprintf("n%d -> n%d P_PROTOCOL", n, peer), func() {})
	s.leave(n, peer)
}

// The peer has not been asked, so it has not promised to stay Outdated, and must go on counting for quorum.
func TestDisconnectWhileJoiningExcludesNoPeer(t *testing.T) {
	for _, order := range [][2]int{{nA, nB}, {nB, nA}} { // The lower node-id begins the transaction.
		replaced, successor := order[0], order[1]
		play(t, 3, func(s *stage) {
			s.primary(replaced)
			s.write(replaced, 0, 1)
			s.cut(replaced, successor, nC)
			s.primary(successor)
			s.write(successor, 0, 1)
			s.disconnectsWhileJoining(replaced, successor)
			s.expect(s.peer(replaced, successor).Disk == state.DUnknown, "the disk of the new Primary passes for %v", s.peer(replaced, successor).Disk)
			s.expect(!s.hasQuorum(replaced), "the replaced Primary has quorum again")
			s.do(replaced, deposing)
		}, majority, clients(nC), func(s *stage) { s.prepare = func() { s.withoutRecords() } })
	}
}

// A disconnect that meets the running transaction waits for its end, and then parts in order. The Primary would
// otherwise count the disk that it had excluded, and lose its quorum.
func TestDisconnectDuringTheConnectTransactionPartsInOrder(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.leave(nB, nA)
		s.quorate(nA)
		s.do(nB, command{Kind: replication.CmdConnect, Peer: nA})
		s.until("n1 -> n0 P_TWOPC_YES", func() {})
		s.leave(nB, nA)
		s.write(nA, 0, 1)
	}, majority)
}
