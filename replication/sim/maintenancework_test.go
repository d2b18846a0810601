package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// A node that was forgotten comes back with its old data. Its generation was known only as the bitmap
// UUID toward it.
func TestForgottenNodeIsNoSplitBrain(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.kill(nB) // The history is not empty when the next generations begin.
		s.use(nA, 0, 1)
		s.start(nB)
		s.endFaults()
		s.kill(nC)
		s.use(nA, 1, 3)
		s.dismiss(nC, nA, nB)
		s.start(nC)
		s.admit(nC, nA, nB)
		s.are(state.UpToDate, nA, nB, nC)
	})
}

// An administrator may begin a generation while the peers are away, but not beside them.
func TestNewCurrentUUIDWhileConnecting(t *testing.T) {
	for nodes := 2; nodes <= 3; nodes++ {
		play(t, nodes, func(s *stage) {
			begin := command{Kind: replication.CmdNewCurrentUUID}
			s.primary(nA)
			s.write(nA, 0, 3)
			s.expect(s.Try(s.Nodes[nA], begin).Code != state.SSSuccess, "a generation was begun beside a connected peer")
			for n := nB; n < nodes; n++ {
				s.kill(n)
			}
			s.Run(30 * Second)
			s.expect(s.conn(nA, nB).State == state.Connecting, "the connection is %v", s.conn(nA, nB).State)
			before := s.vol(nA).gen()
			s.do(nA, begin)
			s.expect(s.vol(nA).gen() != before, "the generation is the same")
			s.write(nA, 3, 3)
		})
	}
}

// A Primary shows a peer as Outdated that it reaches only by way of a third node, until it has lost that way.
func TestPeerFarAwayIsShownOutdated(t *testing.T) {
	play(t, 3, func(s *stage) {
		shows := func(want state.Disk) {
			s.Run(30 * Second)
			s.expect(s.peer(nA, nC).Disk == want, "the peer's disk is shown as %v, want %v", s.peer(nA, nC).Disk, want)
		}
		s.primary(nA)
		s.cut(nA, nC)
		shows(state.Outdated)
		s.are(state.Outdated, nC)
		s.secondary(nA)
		shows(state.DUnknown)
		s.primary(nA)
		shows(state.Outdated)
		s.cut(nA, nB)
		shows(state.DUnknown)
	})
}

// The peers remove a volume that the Primary still has. That volume has no quorum and takes no write, and
// the other one goes on.
func TestVolumeWithoutQuorumIsSetAside(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 3)
		for _, n := range []int{nB, nC} {
			s.do(n, command{Kind: replication.CmdDetach, Vol: 1})
			s.do(n, command{Kind: replication.CmdDelVolume, Vol: 1})
			s.truths.removed(s.Nodes[n].vols[1])
		}
		s.Run(5 * Second)
		s.write(nA, 3, 3)
		s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), errIO)
		s.never("handler quorum-lost")
		for _, n := range []int{nB, nC} {
			s.do(n, command{Kind: replication.CmdNewVolume, Vol: 1, Vote: s.Nodes[n].vols[1].vote.data})
		}
		s.endFaults()
		s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), 0)
	}, majority, twoVolumes)
}

// The first node that removes a volume detaches a disk which the minimum redundancy needs. The other volume
// goes on, whichever node that is. The Primary loses its quorum when the last volume has too few disks.
func TestVolumeIsSetAsideWhenItsRemovalBegins(t *testing.T) {
	twoCopies := func(s *stage) { s.Conf.Res.Quorum.Redundancy = 2 }
	for _, first := range []int{nA, nB} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 3)
			s.do(first, command{Kind: replication.CmdDetach, Vol: 1})
			s.Run(Second)
			s.write(nA, 3, 3)
			s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), errIO)
			s.never("handler quorum-lost")
			s.do(first, command{Kind: replication.CmdDetach, Vol: 0})
			s.Run(Second)
			s.ends(s.submit(nA, replication.OpWrite, 0), errIO)
			s.expect(s.Cover["handler quorum-lost"] > 0, "the Primary has not lost its quorum")
			s.endFaults()
			s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), 0)
		}, majority, twoVolumes, twoCopies, clients(nC))
	}
}

// The removal of a volume begins while its last write, which was answered, still waits for its barrier ack.
func TestVolumeIsSetAsideJustAfterAWrite(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 1)
		s.ends(s.Nodes[nC].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), 0)
		s.do(nA, command{Kind: replication.CmdDetach, Vol: 1})
		s.Run(Second)
		s.write(nC, 1, 1)
		s.never("handler quorum-lost")
	}, majority, twoVolumes, clients(nC), func(s *stage) { s.Conf.Res.Quorum.Redundancy = 2 })
}

// A Primary becomes a client while one of three other disks is away. The two that are left are enough for a client,
// so it has quorum all the time.
func TestPrimaryBecomesClientWithoutLosingQuorum(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nA)
		s.kill(nD)
		s.write(nA, 0, 1)
		s.do(nA, command{Kind: replication.CmdDetach, Client: true})
		s.write(nA, 1, 1)
		s.never("handler quorum-lost")
	}, majority, func(s *stage) { s.Conf.Res.Quorum.Redundancy = replication.QuorumMajority })
}

// A volume is removed from all nodes, and added again after another node has been promoted. The record of the
// earlier volume does not make that Primary a replaced one.
func TestVolumeAddedAgainUnderAnotherPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, true, nil), 0)
		s.secondary(nA)
		s.Run(Second)
		for _, n := range []int{nA, nB, nC} {
			s.do(n, command{Kind: replication.CmdDetach, Vol: 1})
			s.do(n, command{Kind: replication.CmdDelVolume, Vol: 1})
			s.truths.removed(s.Nodes[n].vols[1])
		}
		s.Run(5 * Second)
		s.primary(nB)
		for _, n := range []int{nB, nA, nC} {
			s.do(n, command{Kind: replication.CmdNewVolume, Vol: 1, Vote: s.Nodes[n].vols[1].vote.data})
		}
		s.endFaults()
		s.write(nB, 0, 2)
		s.ends(s.Nodes[nB].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), 0)
	}, majority, twoVolumes)
}

// A new volume has quorum, until the client brings the record of an earlier volume with its number. The disks have no
// votes in that record. The new volume has no data yet, so the other one goes on.
func TestNewVolumeMeetsTheRecordOfAnEarlierOne(t *testing.T) {
	play(t, 4, func(s *stage) {
		for n := range s.Nodes[:nD] {
			s.do(n, command{Kind: replication.CmdDetach, Vol: 1})
			s.do(n, command{Kind: replication.CmdDelVolume, Vol: 1})
			s.truths.removed(s.Nodes[n].vols[1])
		}
		s.Run(5 * Second)
		s.cut(nD, nA, nB, nC)
		s.primary(nA)
		for n := range s.Nodes[:nD] {
			v := s.Nodes[n].vols[1]
			v.disk.wipe()
			v.CreateMD(md.V09)
			v.vote.data = nil
			s.do(n, command{Kind: replication.CmdNewVolume, Vol: 1})
			s.do(n, command{Kind: replication.CmdPeerDeviceOpts, Peer: nD, Vol: 1, PeerDev: &replication.PeerDeviceConf{Client: true}})
			v.Attach(s.Conf.Disk)
		}
		s.Run(Second)
		s.heal(nD, nA, nB, nC)
		s.write(nA, 0, 1)
		s.never("handler quorum-lost")
		s.Run(Second)
		s.do(nB, command{Kind: replication.CmdNewCurrentUUID, Vol: 1, ClearBitmap: true})
		s.endFaults()
		s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), 0)
	}, suspending, twoVolumes, clients(nD))
}

// replacesVolumeAfterMostVotersLeft removes volume 1 from five nodes, dismisses three of them, and gives the Primary
// nA and nB a new volume 1. Its disks are of the generation gen, or have none if gen is 0.
func (s *stage) replacesVolumeAfterMostVotersLeft(gen uint64) {
	for n := range s.Nodes {
		s.do(n, command{Kind: replication.CmdDetach, Vol: 1})
		s.do(n, command{Kind: replication.CmdDelVolume, Vol: 1})
		s.truths.removed(s.Nodes[n].vols[1])
	}
	s.Run(5 * Second)
	s.primary(nA)
	for _, gone := range []int{nE, nD, nC} {
		s.kill(gone)
		s.Run(30 * Second)
		s.dismiss(gone, []int{nA, nB, nC, nD}[:gone]...)
		s.Run(Second)
	}
	s.Nodes = s.Nodes[:nC]
	for n := range s.Nodes {
		s.addsSecondVolume(n, gen)
	}
	s.Run(5 * Second)
}

// Most voters of an earlier volume have left the cluster since it was removed. Its record can never count again, and
// must not keep a new volume with that number from having quorum.
func TestNewVolumeHasARecordOfFormerNodes(t *testing.T) {
	for name, c := range map[string]struct {
		gen   uint64
		begin func(*stage)
	}{
		"--clear-bitmap": {0, func(s *stage) {
			s.do(nB, command{Kind: replication.CmdNewCurrentUUID, Vol: 1, ClearBitmap: true})
		}},
		"--force-resync": {0, func(s *stage) {
			s.do(nB, command{Kind: replication.CmdNewCurrentUUID, Vol: 1, Force: true})
		}},
		"disks of day 0": {secondFirstDay, func(s *stage) {
			s.secondary(nA)
			s.do(nA, byForce)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 5, func(s *stage) {
				s.replacesVolumeAfterMostVotersLeft(c.gen)
				s.write(nA, 0, 1)
				s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), errIO)
				c.begin(s)
				s.endFaults()
				s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), 0)
			}, majority, twoVolumes)
		})
	}
}

// A Primary without disks may be the last node from which a volume is removed.
func TestVolumeLeavesClientLast(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 2)
		s.do(nA, command{Kind: replication.CmdDetach, Vol: 1})
		s.Run(Second)
		s.refuses(nB, command{Kind: replication.CmdDetach, Vol: 1})
		for _, n := range []int{nA, nB} {
			if n == nB {
				s.do(n, command{Kind: replication.CmdDetach, Vol: 1})
			}
			s.do(n, command{Kind: replication.CmdDelVolume, Vol: 1})
			s.truths.removed(s.Nodes[n].vols[1])
			s.Run(5 * Second)
			s.write(nC, 2, 2)
		}
		s.never("handler quorum-lost")
		for _, n := range []int{nA, nB} {
			s.do(n, command{Kind: replication.CmdNewVolume, Vol: 1, Vote: s.Nodes[n].vols[1].vote.data})
		}
	}, suspending, twoVolumes, clients(nC))
}

// A client gets a disk before its peers have been told so. It stays connected, also if it is the Primary.
func TestClientGetsDiskFirst(t *testing.T) {
	for _, primary := range []int{nA, nC} {
		play(t, 3, func(s *stage) {
			s.primary(primary)
			s.write(primary, 0, 2)
			s.vol(nC).Attach(s.Conf.Disk)
			s.busy(primary, func() bool { return s.vol(nC).Disk() == state.UpToDate })
			s.never("handler disconnected")
			s.reconfigure()
			s.write(primary, 2, 2)
		}, majority, clients(nC), func(s *stage) { s.Conf.Slots = 2 })
	}
}

// A node is away while a volume is added or removed, so the two ends of its next connection have different volumes.
// They connect for the volumes that both have, and the other one follows when it is made.
func TestNodesWithDifferentVolumesConnect(t *testing.T) {
	plainPair := func(*stage) {}
	for _, c := range []struct {
		nodes, lacking int
		options        setup
	}{{3, nA, majority}, {3, nC, majority}, {2, nA, plainPair}} {
		lacking := c.lacking
		play(t, c.nodes, func(s *stage) {
			s.do(lacking, command{Kind: replication.CmdDetach, Vol: 1})
			s.do(lacking, command{Kind: replication.CmdDelVolume, Vol: 1})
			s.cut(lacking, nB)
			s.link(lacking, nB).Heal()
			s.Run(15 * Second)
			s.expect(s.peer(nB, lacking).Repl == state.Established, "the nodes have not connected")
			s.use(nB, 0, 3)
			s.do(lacking, command{Kind: replication.CmdNewVolume, Vol: 1})
		}, c.options, twoVolumes)
	}
}

// The peer has heard of the volume in the handshake, and offers a resync as soon as the connection is committed.
func TestVolumeIsRemovedDuringAHandshake(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nC, nA, nB)
		s.ends(s.Nodes[nA].vols[1].Submit(replication.OpWrite, 0, 8, false, nil), 0)
		s.link(nC, nA).Min, s.link(nC, nA).Max = 50e6, 60e6
		s.link(nC, nA).Heal()
		s.until("n2 -> n0 P_STATE v1", func() {})
		s.do(nC, command{Kind: replication.CmdDetach, Vol: 1})
		s.do(nC, command{Kind: replication.CmdDelVolume, Vol: 1})
		s.Run(5 * Second)
		s.never("conn Connected -> ProtocolError")
		s.do(nC, command{Kind: replication.CmdNewVolume, Vol: 1})
	}, majority, twoVolumes)
}

// A node without a volume has no record. It must still not give up its connection to a replaced Primary, which is
// going to give way.
func TestNodeWithoutAVolumeMeetsAReplacedPrimary(t *testing.T) {
	play(t, 5, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 1)
		s.cut(nB, nA, nC, nD, nE)
		s.primary(nC)
		s.write(nC, 1, 1)
		s.do(nA, detaching)
		s.do(nA, command{Kind: replication.CmdDelVolume})
		s.link(nA, nB).Heal()
		s.Run(30 * Second)
		s.expect(s.conn(nA, nB).State != state.StandAlone, "the connection was given up")
		s.healAll()
		s.until("n1 outrun", func() {})
		s.do(nB, deposing)
		s.do(nA, command{Kind: replication.CmdNewVolume})
	}, suspending, forceSecondary)
}
