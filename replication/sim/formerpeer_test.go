package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// What a node knows of a peer's disk must stay right while that peer is not configured.

// playWithEachLayout plays a story with each kind of meta data. A and B take turns as the node n, because the entry
// of v08 is first read as that of node 0.
func playWithEachLayout(t *testing.T, story func(s *stage, n, other int)) {
	for name, layout := range map[string]struct {
		nodes  int
		setups []setup
	}{
		"pair":              {2, nil},
		"three disks":       {3, nil},
		"v08":               {2, []setup{v08}},
		"v08 with a client": {3, []setup{v08, clients(nC)}},
	} {
		for _, n := range []int{nA, nB} {
			t.Run(fmt.Sprintf("%s, node %d", name, n), func(t *testing.T) {
				play(t, layout.nodes, func(s *stage) { story(s, n, nA+nB-n) }, layout.setups...)
			})
		}
	}
}

func (s *stage) removesPeers(n int) {
	for id, peer := range s.Nodes {
		s.expect(id == n || s.delPeer(s.Nodes[n], peer), "del-peer is refused")
	}
}

// addsPeers begins with the highest node-id, so that a client comes before the disks. It then repairs the cluster.
func (s *stage) addsPeers(n int) {
	for id, v := range slices.Backward(s.Nodes) {
		if id != n {
			s.addPeer(s.Nodes[n], v)
		}
	}
	s.endFaults()
}

func (s *stage) attachesAgain(n int) {
	s.do(n, detaching)
	s.attachAll()
	s.are(state.UpToDate, n)
}

// restartsAtRest restarts a node when its meta data are written, with all peers configured. It then repairs the cluster.
func (s *stage) restartsAtRest(n int) {
	s.Run(30 * Second)
	s.kill(n)
	s.endFaults()
}

func TestWritesWithoutPeersOutlastARestart(t *testing.T) {
	playWithEachLayout(t, func(s *stage, n, other int) {
		s.removesPeers(n)
		s.use(n, 0, 10)
		s.gets(other, 10, func() { s.restartsAtRest(n) })
	})
}

func TestWritesWithoutPeersOutlastADetach(t *testing.T) {
	playWithEachLayout(t, func(s *stage, n, other int) {
		s.removesPeers(n)
		s.use(n, 0, 10)
		s.attachesAgain(n)
		s.gets(other, 10, func() { s.addsPeers(n) })
	})
}

func TestWritesAfterAnAttachWithoutPeersAreMarked(t *testing.T) {
	playWithEachLayout(t, func(s *stage, n, other int) {
		s.removesPeers(n)
		s.attachesAgain(n)
		s.use(n, 0, 10)
		s.gets(other, 10, func() { s.addsPeers(n) })
	})
}

func TestInvalidateWithoutPeersCopiesAllBlocks(t *testing.T) {
	playWithEachLayout(t, func(s *stage, n, _ int) {
		s.removesPeers(n)
		s.damage(n, 7)
		s.do(n, command{Kind: replication.CmdInvalidate})
		s.addsPeers(n)
	})
}

func TestForgottenPeerOfAPairIsCopiedAnew(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.dismiss(nB, nA)
		for round := range 4 {
			s.use(nA, 10*round, 10)
			s.attachesAgain(nA)
		}
		s.addsPeers(nA)
	})
}

// A suspended Primary has put its new generation off, although the peer lacks an answered write.
func TestRemovedPeerGetsTheWritesOfASuspendedPrimary(t *testing.T) {
	removeAndAdd := func(s *stage) {
		s.cut(nA, nB)
		s.removesPeers(nA)
		s.do(nA, deposing)
		s.do(nA, command{Kind: replication.CmdResumeIO})
		s.addsPeers(nA)
	}
	t.Run("the write was not sent", func(t *testing.T) {
		play(t, 2, func(s *stage) {
			s.primary(nA)
			s.link(nA, nB).Cut()
			s.ends(s.submit(nA, replication.OpWrite, 0), 0)
			s.do(nA, command{Kind: replication.CmdSuspendIO})
			removeAndAdd(s)
		}, async)
	})
	t.Run("the peer may have lost its cache", func(t *testing.T) {
		play(t, 2, func(s *stage) {
			s.primary(nA)
			s.ends(s.submit(nA, replication.OpWrite, 0), 0)
			s.link(nA, nB).Cut()
			s.do(nA, command{Kind: replication.CmdSuspendIO})
			s.Nodes[nB].Kill(true)
			s.start(nB)
			s.gets(nB, 1, func() { removeAndAdd(s) })
		})
	})
}

// A has missed the end of a resync, so both disks have one generation, and only A's bitmap UUID tells them apart.
func TestForgottenPeerDoesNotPassForEqual(t *testing.T) {
	for _, writesFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("the writes come first: ", writesFirst), func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.missEnd()
				if writesFirst {
					s.use(nA, 10, 3)
				}
				s.dismiss(nB, nA)
				if !writesFirst {
					s.use(nA, 10, 3)
				}
				s.attachesAgain(nA)
				s.addsPeers(nA)
			})
		})
	}
}

func TestRemovedPeerThatLacksAWriteIsNotRead(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.missEnd()
		s.removesPeers(nA)
		s.primary(nA)
		s.write(nA, 10, 1)
		s.do(nA, command{Kind: replication.CmdDetach, Force: true})
		s.link(nA, nB).Heal()
		s.admit(nB, nA)
		s.Run(30 * Second)
		s.ends(s.submit(nA, replication.OpRead, 10), errIO)
		s.secondary(nA)
	})
}

func TestRemovedPeerStillOutdatesAnOldDisk(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.do(nB, detaching)
		s.write(nA, 0, 3)
		s.Run(Second)
		s.removesPeers(nB)
		s.attachAll()
		s.are(state.Outdated, nB)
		s.addsPeers(nB)
	})
}

// allow-remote-read no takes a peer out of our count of votes. That does not make it a forgotten voter.
func TestForgottenPeerIsNotOneWithoutRemoteReads(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.Conf.Net.NoRemoteRead = true
		for _, near := range []int{nA, nB} {
			s.do(near, command{Kind: replication.CmdNetOpts, Peer: nC, Net: &s.Conf.Net})
			s.do(nC, command{Kind: replication.CmdNetOpts, Peer: uint8(near), Net: &s.Conf.Net})
		}
		s.primary(nA)
		s.Run(Second)
		s.cut(nC, nA, nB)
		s.write(nA, 0, 3)
		s.do(nC, command{Kind: replication.CmdForgetPeer, Peer: nD})
		s.refuses(nC, promotion)
	}, majority)
}
