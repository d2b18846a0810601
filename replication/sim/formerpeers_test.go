package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// Former peers are dispensable only while the other voters are a majority.
func TestFormerPeersAreDispensable(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		remove := func(gone int, want replication.FormerPeers) {
			s.kill(gone)
			s.Run(30 * Second)
			s.expect(s.delPeer(s.Nodes[nA], s.Nodes[gone]), "the peer stays")
			got := s.Nodes[nA].Core.Facts(s.now)[0].Former
			s.expect(got == want, "the former peers are %+v, want %+v", got, want)
		}
		remove(nC, replication.FormerPeers{Nodes: 1 << nC, Dispensable: true})
		remove(nB, replication.FormerPeers{Nodes: 1<<nB | 1<<nC})
		s.start(nB)
		s.start(nC)
		s.admit(nB, nA)
		s.admit(nC, nA)
	}, majority)
}

// A client is Primary while one of three disks is removed for good. The client takes that disk's place
// among the voters, so it goes on when a second disk is lost.
func TestClientDropsADismissedVoter(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.write(nD, 0, 1)
		s.kill(nC)
		s.write(nD, 1, 1)
		s.dismiss(nC, nA, nB, nD)
		s.Run(5 * Second)
		s.kill(nB)
		s.write(nD, 2, 1)
		s.start(nB)
		s.are(state.UpToDate, nB)
		s.start(nC)
		s.admit(nC, nA, nD)
	}, majority, clients(nD))
}
