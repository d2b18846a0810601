package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
)

// These tests are about two disks and a tie-breaker that part while no node is Primary (rule SpareVoters).

// eachLossOfTheLastDisk loses one disk, and then parts the other from the tie-breaker, from either side and with
// either order of their node-ids.
func eachLossOfTheLastDisk(t *testing.T, stays bool, then func(s *stage, last, lost, tie int)) {
	for _, c := range []struct{ last, lost, tie int }{{nA, nB, nC}, {nC, nA, nB}} {
		for _, ends := range [][2]int{{c.last, c.tie}, {c.tie, c.last}} {
			t.Run(fmt.Sprint(c, ends), func(t *testing.T) {
				play(t, 3, func(s *stage) {
					s.promises(replication.PromiseRecord, nA, nB, nC)
					s.cut(c.lost, c.last, c.tie)
					s.do(ends[0], command{Kind: replication.CmdDisconnect, Peer: uint8(ends[1]), Stays: stays})
					s.Run(Second)
					then(s, c.last, c.lost, c.tie)
				}, majority, clients(c.tie))
			})
		}
	}
}

// After the command disconnect, the last disk goes on alone as with DRBD, and the others cannot.
func TestLastDiskGoesOnAfterADisconnect(t *testing.T) {
	eachLossOfTheLastDisk(t, true, func(s *stage, last, lost, tie int) {
		s.primary(last)
		s.write(last, 0, 1)
		s.heal(lost, tie)
		s.refuses(lost, promotion)
	})
}

// After one of the two has gone down, any majority can start the cluster again.
func TestVotersStayWhenTheClusterIsShutDown(t *testing.T) {
	eachLossOfTheLastDisk(t, false, func(s *stage, last, lost, tie int) {
		s.refuses(last, promotion)
		s.heal(lost, tie)
		s.Run(2 * Second)
		s.primary(lost)
		s.write(lost, 0, 1)
	})
}

// The client Primary C loses the only good disk, and then the node with the Inconsistent one. C could not go on without
// A, so it had no reason to drop A from the voters, and the two are a majority when A is back (rule SpareVoters).
func TestLastGoodDiskStaysAVoter(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 2)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.syncs(nA, nB)
		s.kill(nA)
		held := s.hangs(nC)
		s.kill(nB)
		s.start(nA)
		s.ends(held, 0)
	}, suspending, slowly, clients(nC))
}
