package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// In these stories a write of one Primary waits for the other Primary.

// The winning write never arrives, because its node dies after it has refused ours.
func TestLoserDoesNotWaitForADeadWinner(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nB)
		s.write(nA, 20, 1)
		s.write(nB, 21, 1)
		loser := nA
		if s.Nodes[nA].peers[0].resolve {
			loser = nB
		}
		winner := nA + nB - loser
		s.Run(Second)
		s.stall(s.Nodes[winner], s.Nodes[loser], wire.Data, 30*Second)
		s.vol(winner).Submit(replication.OpWrite, 0, 16, false, nil)
		lost := s.vol(loser).Submit(replication.OpWrite, 8, 16, false, nil)
		s.Run(Second)
		s.expect(s.Cover["sent P_RETRY_WRITE"] > 0, "there was no conflict")
		s.cut(winner, loser, nC)
		s.kill(winner)
		s.ends(lost, 0)
	}, twoPrimaries, majority)
}

// The epoch of a refused write ends although that write cannot be repeated yet.
func TestSuspendedLoserKeepsItsConnection(t *testing.T) {
	inPairAndCluster(t, func(s *stage) {
		loser, lost := s.beginConflict()
		s.Nodes[loser].Command(command{Kind: replication.CmdSuspendIO})
		s.link(nA, nB).Heal()
		s.Run(100 * Second)
		s.never("handler disconnected")
		s.do(loser, command{Kind: replication.CmdResumeIO})
		s.ends(lost, 0)
	}, twoPrimaries)
}

// Each Primary has as many writes as its activity log has slots, and they end only when the other has taken them.
func TestTwoPrimariesLeaveRoomInTheirLogs(t *testing.T) {
	const slots = 7
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nB)
		s.write(nA, 20, 1)
		s.write(nB, 21, 1)
		s.Run(Second)
		var writes []*operation
		for extent := range 2 * slots {
			writes = append(writes, s.submit(extent%2, replication.OpWrite, extent*otherExtent))
		}
		for _, write := range writes {
			s.ends(write, 0)
		}
		s.never("handler disconnected")
	}, twoPrimaries, func(s *stage) {
		s.Conf.Sectors, s.Conf.Disk.ALExtents, s.Conf.Disk.ALGrowsTo = 2*slots*otherExtent*unit.SectorsPerBit, slots, 0
	})
}
