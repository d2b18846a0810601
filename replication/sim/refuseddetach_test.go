package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// One of two Primaries has been allowed to detach its slow disk, and the only other disk is lost meanwhile. The other
// Primary suspends its I/O. The first then keeps its disk, and says so by a state in which nothing has changed.
func TestPrimaryResumesWhenADetachIsCalledOff(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nC)
		s.write(nC, 0, 1)
		s.vol(nA).disk.stick(3 * Second)
		write := s.submit(nC, replication.OpWrite, 1)
		s.Nodes[nA].Command(detaching)
		s.until("n2 <- n0 P_TWOPC_COMMIT", func() {})
		s.kill(nB)
		s.await("the suspension", func() bool { return s.Nodes[nC].Core.Status().SuspNoData })
		read := s.submit(nC, replication.OpRead, 0)
		s.ends(read, 0)
		s.ends(write, 0)
		s.are(state.UpToDate, nA)
	}, clients(nC), func(s *stage) { s.Conf.Res.OnNoData, s.Conf.Net.TwoPrimaries = replication.OnDSuspendIO, true })
}
