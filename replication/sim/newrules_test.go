package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// In these stories the configuration changes while writes are under way.

// A write begins while each answer ends an epoch, and is answered when a timer would do so.
func TestEpochEndsAfterAChangeOfOptions(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.stall(s.Nodes[nA], s.Nodes[nC], wire.Data, Second)
		write := s.submit(nA, replication.OpWrite, 1)
		s.Run(Second / 10)
		s.Conf.Net.TwoPrimaries = false
		for _, peer := range []uint8{nB, nC} {
			s.do(nA, command{Kind: replication.CmdNetOpts, Peer: peer, Net: &s.Conf.Net})
		}
		s.ends(write, 0)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.syncs(nA, nB)
		s.are(state.UpToDate, nB)
	}, twoPrimaries, slowly)
}

// A pair gets a third node, and its Primary crashes with a flushed write that protocol A has not delivered.
func TestPrimaryCrashesJustAfterItsPairBecameACluster(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Conf.Res.Quorum.Nodes = 1 // This makes A a node of a cluster after its restart too.
		for n := range s.Nodes {
			s.do(n, command{Kind: replication.CmdNewPeer, Peer: nC, Net: &s.Conf.Net})
		}
		s.write(nA, 0, 1)
		s.Run(Second)
		s.link(nA, nB).Cut()
		s.write(nA, 0, 1)
		written := s.vol(nA).disk.now.data[0]
		s.Nodes[nA].Kill(true)
		s.Run(30 * Second)
		s.do(nB, command{Kind: replication.CmdDelPeer, Peer: nC})
		s.endFaults()
		s.expect(s.vol(nA).disk.now.data[0] == written, "the Secondary has undone a flushed write")
	}, async, func(s *stage) { s.Conf.Slots = 2 })
}

// B's flush for the first epoch of a removed connection ends while that of the new connection is under way.
func TestFlushOfARemovedConnectionEndsNoEpoch(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		var flush *operation
		for _, lasts := range []int64{10 * Second, 30 * Second} {
			s.expect(s.delPeer(s.Nodes[nB], s.Nodes[nA]), "del-peer has failed")
			s.addPeer(s.Nodes[nB], s.Nodes[nA])
			s.do(nB, command{Kind: replication.CmdConnect, Peer: nA})
			s.await("a resync", s.InSync)
			s.Run(Second)
			s.ends(s.submit(nA, replication.OpWrite, 0), 0)
			flush = s.submit(nA, replication.OpFlush, 0)
			s.delaysOne(nB, replication.OpFlush, lasts, func() bool { return true })
		}
		s.Run(20 * Second)
		s.expect(!flush.Done, "the flush was answered before B has done it")
	}, volatile)
}
