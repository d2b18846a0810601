package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// awaitsDiskForPromotion has C lose the source of its resync, A, while a write of that resync hangs on its disk. C is
// then to be promoted with the data of B. B agrees, and the promotion waits for that write.
func (s *stage) awaitsDiskForPromotion() *Pending {
	s.do(nC, command{Kind: replication.CmdInvalidate, FromPeer: true, Peer: nA})
	s.syncs(nA, nC)
	s.vol(nC).disk.stick(120 * Second)
	s.Run(Second / 2)
	s.vol(nC).disk.stick(0)
	s.cut(nA, nB, nC)
	late := s.Nodes[nC].Command(promotion)
	s.await("the consent of B", func() bool { return s.conn(nB, nC).Role == state.Primary })
	return late
}

// The node joins a cluster with another Primary while it waits. It must not be promoted on the consent that it had before.
func TestPromotionWaitsWhileTheClusterChanges(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.cut(nD, nB, nC)
		late := s.awaitsDiskForPromotion()
		s.primary(nA)
		s.heal(nD, nC)
		s.expect(!late.Done, "the promotion has not waited for the disk")
		s.await("the answer to the promotion", func() bool { return late.Done })
		s.expect(!late.OK(), "a second node was promoted in one cluster")
		s.await("B hears of the refusal", func() bool { return s.conn(nB, nC).Role == state.Secondary })
		s.write(nA, 2, 1)
	}, slowly)
}

// If nothing changes, the promotion succeeds after the wait.
func TestPromotionWaitsForTheDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		late := s.awaitsDiskForPromotion()
		s.await("the answer to the promotion", func() bool { return late.Done })
		s.expect(late.OK(), "the promotion is refused: %d", late.Code)
		s.secondary(nC)
	}, slowly)
}
