package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// In these stories the client C writes while A synchronises B, and C or A sends no stamps.

// likeKernel has a node offer only DRBD's features, so that its peers treat it as a kernel node.
func likeKernel(n int) setup {
	return func(s *stage) {
		s.prepare = func() {
			s.withoutRecords()
			s.eachLink(s.Nodes[n], func(l *link) { l.Release = 0 })
		}
	}
}

// A has no bit for block 500 until it hears that B has missed it.
func TestResyncWaitsForThePeerAckOfAKernel(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.await("the detach", s.vol(nB).Detach(false).OK)
		s.write(nC, 0, 1)
		s.Run(Second)
		s.stall(s.Nodes[nC], s.Nodes[nA], wire.Control, 8*Second)
		s.write(nC, 500, 1)
		s.vol(nB).Attach(s.Conf.Disk)
		s.Run(Second)
		s.write(nC, 1, 1)
		s.are(state.UpToDate, nB)
	}, clients(nC), likeKernel(nC), longPingTimeout)
}

// A kernel counts B's ack although the connection was lost since, so B must keep that write.
func TestResyncKeepsAWriteThatIsOnItsWayFromAKernel(t *testing.T) {
	play(t, 3, func(s *stage) {
		write := s.writesToTargetFirst()
		written := s.vol(nB).disk.now.data[0]
		s.link(nB, nC).Reset()
		isUndone := s.Until(7*Second, func() bool { return s.vol(nB).disk.now.data[0] != written })
		s.expect(!isUndone, "the resync has undone the write")
		s.ends(write, 0)
	}, clients(nC), likeKernel(nC), slowly, longPingTimeout)
}

// B must not repair its failed write from A before that write has reached A.
func TestFailedWriteIsRepairedWithoutStamps(t *testing.T) {
	for _, kernel := range []int{nA, nC} {
		t.Run(fmt.Sprint("node ", kernel), func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nC)
				s.do(nB, command{Kind: replication.CmdInvalidate})
				s.syncs(nA, nB)
				s.write(nC, 0, 1)
				s.Run(Second + Second/20) // The resync writes nothing between two of its ticks.
				s.stall(s.Nodes[nC], s.Nodes[nA], wire.Data, 12*Second)
				s.failsOneWrite(nC, 500)
				s.Run(11 * Second)
				s.expect(s.vol(nB).Disk() == state.Inconsistent, "B is UpToDate without the write")
			}, clients(nC), likeKernel(kernel), slowly, longPingTimeout, passingOn)
		})
	}
}
