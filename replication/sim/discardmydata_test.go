package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// reconnects ends connections of the node n, and makes them anew with the flags of connect.
func (s *stage) reconnects(n int, flags replication.NetConf, peers ...uint8) {
	for _, peer := range peers {
		s.do(n, command{Kind: replication.CmdDisconnect, Peer: peer, Force: true})
		s.do(n, command{Kind: replication.CmdConnect, Peer: peer, Net: &flags})
	}
}

// connect --discard-my-data sets the flag on all connections, also on one to a node that is down. That node has the
// oldest data, and comes back when B has long had the good ones.
func TestDiscardDoesNotOutlastTheDiscardedData(t *testing.T) {
	rejoin := func(s *stage) {
		s.reconnects(nB, replication.NetConf{DiscardMyData: true}, nA, nC)
		s.heal(nA, nB)
	}
	check := func(t *testing.T, story func(*stage), setups ...setup) {
		play(t, 3, func(s *stage) {
			s.kill(nC)
			s.Run(30 * Second)
			story(s)
			s.Run(30 * Second)
			s.kill(nA)
			s.Run(30 * Second)
			had := s.written(nB)
			s.start(nC)
			s.Run(60 * Second)
			s.expect(s.written(nB) == had, "the old disk has overwritten %d blocks", s.written(nB)-had)
		}, setups...)
	}
	t.Run("B follows a Primary", func(t *testing.T) {
		check(t, func(s *stage) {
			rejoin(s)
			s.use(nA, 0, 10)
		}, majority)
	})
	t.Run("B gets a resync under a record", func(t *testing.T) {
		check(t, func(s *stage) {
			s.do(nB, detaching)
			s.use(nA, 0, 10)
			s.cut(nA, nB)
			s.attachAll()
			rejoin(s)
		}, majority)
	})
	t.Run("B loses a split brain", func(t *testing.T) {
		check(t, func(s *stage) {
			s.cut(nA, nB)
			s.do(nB, command{Kind: replication.CmdNewCurrentUUID})
			s.use(nA, 0, 10)
			rejoin(s)
		})
	})
}

func TestDiscardStaysTentativeAfterNetOptions(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.behind(10)
		s.reconnects(nA, replication.NetConf{DiscardMyData: true, Tentative: true}, nB)
		s.do(nA, command{Kind: replication.CmdNetOpts, Peer: nB, Net: &s.Conf.Net})
		s.link(nA, nB).Heal()
		s.Run(60 * Second)
		s.expect(s.conn(nA, nB).State == state.StandAlone, "the dry run has connected")
		s.do(nA, command{Kind: replication.CmdConnect, Peer: nB, Net: &replication.NetConf{}})
	})
}
