package sim

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// These tests are of rule EndOfRecord: a record does not end by itself, and an old disk does not become the truth.

// refusesWith checks that a promotion is refused, and that the refusal has the given text.
func (s *stage) refusesWith(n int, text string) {
	r := s.Try(s.Nodes[n], promotion)
	s.expect(r.Done && !r.OK() && strings.Contains(r.Text, text), "node %d: the answer is %d %q, want a refusal with %q", n, r.Code, r.Text, text)
}

// keepsRecordDuring fails if some node ends its record while do runs, or in the half minute after that.
func (s *stage) keepsRecordDuring(do func()) {
	const ended = "the record has ended"
	s.cues[ended] = func() { s.failf("the record has ended\n%s", s.Dump()) }
	do()
	s.Run(30 * Second)
	delete(s.cues, ended)
}

// setClient starts a node anew with or without its disk, and adjusts the others.
func (s *stage) setClient(n int, isClient bool) {
	s.kill(n)
	s.clients = s.clients&^nodes.Of(n) | nodes.Of(n).If(isClient)
	s.start(n)
	s.adjustToClient(n)
}

func (s *stage) adjustToClient(n int) {
	conf := s.Conf.PeerDev
	conf.Client = s.clients.Has(n)
	for _, o := range s.peersOf(s.Nodes[n]) {
		if o.Core != nil {
			s.Do(o, command{Kind: replication.CmdPeerDeviceOpts, Peer: uint8(n), PeerDev: &conf})
		}
	}
}

// onlyAHasTheLastWrite leaves A down, with a write that the disk of B lacks. It returns images of A from before that.
func (s *stage) onlyAHasTheLastWrite() (before images) {
	s.use(nA, 0, 1)
	s.Run(Second)
	before = s.Nodes[nA].takeImages()
	s.kill(nB)
	s.Run(5 * Second)
	s.use(nA, 1, 1)
	s.Run(Second)
	s.kill(nA)
	s.start(nB)
	return before
}

// servesNothing checks that no node can be promoted, and that no disk is UpToDate.
func (s *stage) servesNothing() {
	for i, n := range s.Nodes {
		if n.Core != nil {
			s.expect(s.vol(i).Disk() != state.UpToDate, "the disk of node %d is UpToDate", i)
			s.refusesWith(i, "'primary --force' would")
			s.refuses(i, command{Kind: replication.CmdPrimary, Auto: true})
		}
	}
}

// The only current disk goes away in one of the ways that an administrator has. Nobody serves the older disk, and the
// cluster becomes whole when the current one is back.
func TestRecord_OutlastsItsLastCurrentDisk(t *testing.T) {
	for name, takeAway := range map[string]func(s *stage, before images){
		"its node starts with disk none": func(s *stage, _ images) { s.setClient(nA, true) },
		"its node is called a client while it is down": func(s *stage, _ images) {
			s.clients |= nodes.Of(nA)
			s.adjustToClient(nA)
		},
		"its node starts with disk none, and has lost its vote": func(s *stage, _ images) {
			s.vol(nA).vote.data = nil
			s.setClient(nA, true)
		},
		"adjust removes and forgets its node": func(s *stage, _ images) {
			for _, n := range []int{nB, nC} {
				s.expect(s.delPeer(s.Nodes[n], s.Nodes[nA]), "node %d keeps its peer", n)
				s.do(n, command{Kind: replication.CmdForgetPeer, Peer: nA, KeepRecord: true})
			}
		},
		"it is replaced by a blank disk":     func(s *stage, _ images) { s.Nodes[nA].provision(0); s.start(nA) },
		"it is replaced by a disk of day 0":  func(s *stage, _ images) { s.Nodes[nA].provision(firstDay); s.start(nA) },
		"it alone is set back to a snapshot": func(s *stage, before images) { s.Nodes[nA].restore(before); s.start(nA) },
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutRecovery(t, 3, func(s *stage) {
				before := s.onlyAHasTheLastWrite()
				s.keepsRecordDuring(func() { takeAway(s, before) })
				s.servesNothing()
				s.keepsRecordDuring(func() { // No restart makes the nodes forget that.
					s.kill(nB)
					s.start(nB)
				})
				s.servesNothing()
				s.do(nB, byForce)
				s.ends(s.submit(nB, replication.OpWrite, 2), 0)
			}, majority, provisioned(nA, nB), clients(nC))
		})
	}
}

func TestRecord_CurrentDiskComesBack(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.onlyAHasTheLastWrite()
		s.keepsRecordDuring(func() {
			s.setClient(nA, true)
			s.Run(30 * Second)
			s.refusesWith(nB, "configure it again and attach it")
			s.setClient(nA, false)
		})
		s.primary(nB)
		s.ends(s.submit(nB, replication.OpRead, 1), 0)
	}, majority, clients(nC))
}

// twoSnapshots returns images of all disks from two times, and leaves all nodes down after a further write.
func (s *stage) twoSnapshots() (older, newer [3]images) {
	for _, snapshot := range []*[3]images{&older, &newer} {
		s.use(nA, 0, 1)
		s.Run(Second)
		for i, n := range s.Nodes {
			snapshot[i] = n.takeImages()
		}
		s.kill(nC) // The next write begins a generation.
		s.start(nC)
		s.endFaults()
	}
	s.use(nA, 1, 1)
	s.Run(Second)
	for n := range s.Nodes {
		s.kill(n)
	}
	s.oracle = newOracle()
	return older, newer
}

// The record begins anew if all its disks are there, and all were rolled back alike.
func TestRecord_BeginsAnewWhenAllDisksWereSetBack(t *testing.T) {
	for name, setBack := range map[string]func(n *Node, snapshot images){
		"to snapshots":          (*Node).restore,
		"to meta data of day 0": func(n *Node, _ images) { n.provision(firstDay + 1<<32) },
		"to meta data of day 0, on machines with and without a vote": func(n *Node, _ images) {
			n.provision(firstDay + 1<<32)
			if n.ID != nB {
				n.vols[0].vote.data = nil
			}
		},
	} {
		for _, layout := range []setup{clients(), clients(nC)} {
			t.Run(name, func(t *testing.T) {
				playWithoutRecovery(t, 3, func(s *stage) {
					_, snapshots := s.twoSnapshots()
					for i, n := range s.Nodes {
						setBack(n, snapshots[i])
					}
					s.keepsRecordDuring(func() { s.start(nB); s.start(nC) })
					s.refuses(nB, promotion)
					s.start(nA)
					s.are(state.UpToDate, nA, nB)
					s.primary(nB)
					s.promises(replication.PromiseRecord, nA, nB, nC)
				}, majority, layout)
			})
		}
	}
}

func TestRecord_StaysIfTheDisksWereNotAllSetBackAlike(t *testing.T) {
	for name, setBack := range map[string]func(s *stage, older, newer [3]images){
		"one has an older snapshot": func(s *stage, older, _ [3]images) { s.Nodes[nA].restore(older[nA]) },
		"one is blank":              func(s *stage, _, _ [3]images) { s.Nodes[nA].provision(0) },
		"one has become a client":   func(s *stage, _, _ [3]images) { s.clients |= nodes.Of(nA) },
	} {
		t.Run(name, func(t *testing.T) {
			playWithoutRecovery(t, 3, func(s *stage) {
				older, newer := s.twoSnapshots()
				s.Nodes[nB].restore(newer[nB])
				s.Nodes[nC].restore(newer[nC])
				setBack(s, older, newer)
				s.keepsRecordDuring(s.restartAll)
				s.servesNothing()
			}, majority)
		})
	}
}

// A new node brings the vote of an earlier resource to a cluster without a Primary.
func TestRecord_LeftOverVoteIsDropped(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		leftOver := s.vol(nC).vote.data
		for range 2 { // A vote remembers one incarnation that has ended.
			for _, quorum := range []int{0, replication.QuorumMajority} {
				s.Conf.Res.Quorum.Nodes = quorum
				for n := range s.Nodes {
					s.do(n, command{Kind: replication.CmdResOpts, Res: &s.Conf.Res})
				}
				s.use(nA, 1, 1)
			}
		}
		s.kill(nC)
		s.use(nA, 2, 1)
		s.Nodes[nC].provision(0)
		s.keepsRecordDuring(func() { s.restartsWithVote(nC, leftOver) })
		s.are(state.UpToDate, nC)
		s.use(nC, 3, 1)
		s.promises(replication.PromiseRecord, nA, nB, nC)
	}, majority)
}

// Two of three votes are lost, and so is the disk that they had given the last write to. B cannot know of that write.
func TestRecord_OutlastsLostVotes(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.kill(nB)
		s.Run(5 * Second)
		s.use(nA, 1, 1)
		s.kill(nA)
		s.Nodes[nA].provision(0)
		s.restartsWithVote(nC, nil)
		s.keepsRecordDuring(func() {
			s.restartsWithVote(nA, nil)
			s.start(nB)
		})
		for n := range s.Nodes {
			s.refusesWith(n, "have lost their votes")
		}
	}, majority, clients(nC))
}

// One of two voters is installed anew. A running Primary admits it again. Without one, an administrator decides.
func TestRecord_OneOfTwoVotesIsLost(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.keepsRecordDuring(func() {
			s.kill(nB)
			s.Nodes[nB].provision(0)
			s.restartsWithVote(nB, nil)
			s.are(state.UpToDate, nB)
			s.write(nA, 1, 1)
			s.secondary(nA)
			s.Run(Second)
			s.restartsWithVote(nA, nil)
		})
		s.refusesWith(nB, "run 'primary --force' on the node with the newest disk")
		s.do(nB, byForce)
		s.write(nB, 2, 1)
	}, majority)
}

// adjust removes a disk and the tie-breaker at once. Only the administrator's own forget-peer ends the record.
func TestRecord_OutlastsTheForgetPeerOfAdjust(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.cut(nB, nA, nC)
		s.Run(5 * Second)
		s.use(nA, 1, 1)
		s.keepsRecordDuring(func() {
			s.expect(s.delPeer(s.Nodes[nB], s.Nodes[nA]) && s.delPeer(s.Nodes[nB], s.Nodes[nC]), "a peer stays")
			s.expect(!s.Nodes[nB].Core.Facts(s.now)[0].Former.Dispensable, "the former peer is called dispensable")
			s.do(nB, command{Kind: replication.CmdForgetPeer, Peer: nA, KeepRecord: true})
		})
		s.refusesWith(nB, "run 'forget-peer'")
		s.do(nB, command{Kind: replication.CmdForgetPeer, Peer: nA})
		s.primary(nB)
	}, majority, clients(nC))
}

// B has left in order, so no handler has answered for it. The Primary then loses C, whose handler fails.
func TestRecord_OnlyAHandlerFences(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Nodes[nA].Fence = func() int32 { return 1 }
		s.vol(nA).vote.broken, s.vol(nC).vote.broken = true, true // The voters cannot be dropped.
		s.keepsRecordDuring(func() {
			s.leave(nB, nA, nC)
			s.cut(nC, nA)
		})
		s.vol(nA).vote.broken, s.vol(nC).vote.broken = false, false
	}, suspending, clients(nC), func(s *stage) { s.Conf.Net.Fencing = replication.FPResource })
}

// B has left in order, and does not know of the later write. It sees no better disk when its peers are taken for
// clients, but without most voters that proves nothing.
func TestRecord_OutdatedDiskNeedsProof(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.leave(nB, nC, nA)
		s.cut(nB, nA, nC)
		s.write(nA, 1, 1)
		s.clients |= nodes.Of(nA, nC)
		conf := s.Conf.PeerDev
		conf.Client = true
		for _, peer := range []uint8{nA, nC} {
			s.do(nB, command{Kind: replication.CmdPeerDeviceOpts, Peer: peer, PeerDev: &conf})
		}
		s.Run(30 * Second)
		s.are(state.Outdated, nB)
		s.refusesWith(nB, "Connect the others")
	}, majority)
}

// A fence handler has let A go on alone. The others still have the record, and take A out of their configuration.
func TestRecord_FencedDisksStayOutdated(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Nodes[nA].Fence = func() int32 {
			for _, n := range s.Nodes[nB:] {
				n.Command(command{Kind: replication.CmdOutdate})
			}
			return 4
		}
		s.cut(nB, nC)
		s.cut(nA, nB, nC)
		s.heal(nB, nC)
		s.write(nA, 1, 1)
		s.kill(nA)
		for _, n := range []int{nB, nC} {
			s.expect(s.delPeer(s.Nodes[n], s.Nodes[nA]), "node %d keeps its peer", n)
			s.do(n, command{Kind: replication.CmdForgetPeer, Peer: nA, KeepRecord: true})
		}
		s.Run(30 * Second)
		s.servesNothing()
	}, suspending, func(s *stage) { s.Conf.Net.Fencing = replication.FPResource })
}

// Each node says which node keeps a record from being made.
func TestRecord_SaysWhyThereIsNone(t *testing.T) {
	play(t, 3, func(s *stage) {
		says := func(text string, ids ...int) {
			s.Run(5 * Second)
			for _, n := range ids {
				d, _ := s.vol(n).status()
				s.expect(strings.Contains(d.NoRecord, text), "node %d says %q, want %q", n, d.NoRecord, text)
			}
		}
		other := s.Conf.Res
		other.Quorum.Nodes = 2
		s.do(nC, command{Kind: replication.CmdResOpts, Res: &other})
		says("node-id 2 lacks quorum majority", nA, nB)
		says("quorum is not set to majority", nC)
		s.vol(nB).vote.broken = true
		s.do(nC, command{Kind: replication.CmdResOpts, Res: &s.Conf.Res})
		says("node-id 1 cannot store its vote", nA, nC)
		says("this node cannot store its vote", nB)
		s.kill(nB)
		says("node-id 1 is not connected", nA, nC)
		s.vol(nB).vote.broken = false
	}, majority)
}
