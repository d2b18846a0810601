package sim

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
)

// These tests are about snapshots that are restored after the nodes which knew better have lost power (rules
// DiskRollback and VoteCounter).

// writeForATick has nA write to an extent that is in its activity log, until the nodes have stored how far all have got.
func (s *stage) writeForATick() {
	for range 12 {
		s.write(nA, 1, 1)
		s.Run(Second)
	}
}

// snapshotInUse returns snapshots of all machines while nA is Primary. They lack later writes, which needed no new
// generation, no new record and no new extent.
func (s *stage) snapshotInUse() (all []snapshot) {
	s.primary(nA)
	s.write(nA, 0, 1)
	s.Run(25 * Second)
	for _, n := range s.Nodes {
		all = append(all, n.takeSnapshot())
	}
	s.writeForATick()
	return all
}

func (s *stage) powerOff(ids ...int) {
	for _, n := range ids {
		s.Nodes[n].Kill(true)
		s.Nodes[n].exposed = nil
	}
}

func (s *stage) powerOffAll() {
	for n := range s.Nodes {
		s.powerOff(n)
	}
}

// startAndWait starts nodes, and gives them the time to connect.
func (s *stage) startAndWait(ids ...int) {
	for _, n := range ids {
		s.start(n)
	}
	s.Run(30 * Second)
}

// healsWithAllWrites starts nA, and checks that nB is then promoted without force and has the last write.
func (s *stage) healsWithAllWrites(setBacks int) {
	s.keepsRecordDuring(func() {
		s.start(nA)
		s.expectEqualAfter(setBacks)
		s.Run(5 * Second)
		s.primary(nB)
		s.ends(s.submit(nB, replication.OpRead, 1), 0)
	})
}

// nB dies, nA writes with the tie-breaker's consent and dies, and the tie-breaker forgets that it has consented.
func TestSnapshotOfATieBreaker(t *testing.T) {
	for name, restore := range map[string]func(*stage, snapshot){
		"its machine": func(s *stage, old snapshot) { s.Nodes[nC].restoreSnapshot(old) },
		"twice": func(s *stage, old snapshot) {
			s.Nodes[nC].restoreSnapshot(old)
			s.startAndWait(nB, nC)
			s.powerOff(nB, nC)
			s.Nodes[nC].restoreSnapshot(old)
		},
		"only the file of its vote": func(s *stage, old snapshot) {
			old.votes[0].highWaterMarks.data = s.vol(nC).vote.highWaterMarks.data
			s.Nodes[nC].restoreSnapshot(old)
		},
		"from before it had high-water marks": func(s *stage, old snapshot) {
			old.votes[0].highWaterMarks.data = nil
			s.Nodes[nC].restoreSnapshot(old)
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				old := s.snapshotInUse()
				s.powerOff(nB)
				s.writeForATick()
				s.powerOff(nA, nC)
				restore(s, old[nC])
				s.startAndWait(nB, nC)
				s.refusesWith(nB, "have lost their votes")
				s.refuses(nC, promotion)
				s.healsWithAllWrites(0)
			}, majority, clients(nC))
		})
	}
}

// The restored tie-breaker is counted up beside a node that has forgotten it, before it meets one that knows better.
func TestSnapshotOfAVoteDoesNotCatchUp(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		old := s.snapshotInUse()
		s.powerOffAll()
		s.Nodes[nC].restoreSnapshot(old[nC])
		s.Nodes[nA].wasSetBack, s.vol(nA).vote.highWaterMarks.data = true, old[nA].votes[0].highWaterMarks.data
		s.startAndWait(nA, nC)
		s.primary(nA)
		for range 4 {
			s.writeForATick()
		}
		s.startAndWait(nB)
		vote, err := record.DecodeVote(s.vol(nC).vote.data)
		was, _ := record.DecodeVote(old[nC].votes[0].data)
		s.expect(err == nil && vote.Identity != was.Identity, "the tie-breaker still has its restored vote: %v", err)
	}, majority, clients(nC))
}

// All nodes lose power. nB comes back from a snapshot, and at first meets only nC.
func TestSnapshotOfASecondaryAfterAPowerCut(t *testing.T) {
	for name, layout := range map[string]setup{"a tie-breaker": clients(nC), "three disks": clients()} {
		for part, restore := range map[string]func(*Node, snapshot){
			"its machine": (*Node).restoreSnapshot,
			"its disk":    func(n *Node, old snapshot) { n.restore(old.disks) },
		} {
			t.Run(name+"/"+part, func(t *testing.T) {
				play(t, 3, func(s *stage) {
					old := s.snapshotInUse()
					s.powerOffAll()
					restore(s.Nodes[nB], old[nB])
					s.startAndWait(nB, nC)
					if s.client(s.Nodes[nC]) {
						s.refuses(nB, promotion)
						s.refuses(nC, promotion)
						s.powerOff(nB)
						s.startAndWait(nB)
						s.refuses(nB, promotion)
					} else {
						s.expect(s.setBacks() == 1, "the third disk has not found the image out")
					}
					s.healsWithAllWrites(1)
				}, majority, layout)
			})
		}
	}
}

// Either node of a pair is found out when the two meet, although the Secondary has no activity log and no record exists.
func TestSnapshotInAPair(t *testing.T) {
	for name, n := range map[string]int{"the Primary": nA, "the Secondary": nB} {
		for part, restore := range map[string]func(*Node, snapshot){
			"machine": (*Node).restoreSnapshot,
			"disk":    func(n *Node, old snapshot) { n.restore(old.disks) },
		} {
			t.Run(name+"/"+part, func(t *testing.T) {
				play(t, 2, func(s *stage) {
					old := s.snapshotInUse()
					s.powerOffAll()
					restore(s.Nodes[n], old[n])
					s.startAndWait(nA, nB)
					s.expectEqualAfter(1)
					s.primary(n)
					s.ends(s.submit(n, replication.OpRead, 1), 0)
				})
			})
		}
	}
}

// The demotion counts the last writes, however short the use was.
func TestSnapshotJustBeforeADemotion(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.writeForATick()
		old := s.Nodes[nB].takeSnapshot()
		s.write(nA, 1, 1)
		s.secondary(nA)
		s.Run(Second)
		s.powerOffAll()
		s.Nodes[nB].restoreSnapshot(old)
		s.startAndWait(nA, nB)
		s.expectEqualAfter(1)
	})
}

// A node that has stored a later sequence number of its own disk needs no peer that remembers it.
func TestSnapshotOfADiskIsNoticedByItsNode(t *testing.T) {
	play(t, 2, func(s *stage) {
		old := s.snapshotInUse()
		s.powerOffAll()
		s.Nodes[nA].restore(old[nA].disks)
		s.vol(nB).vote.highWaterMarks.data = nil
		s.startAndWait(nA)
		s.refuses(nA, promotion)
		s.start(nB)
		s.expectEqualAfter(1)
		s.primary(nA)
		s.ends(s.submit(nA, replication.OpRead, 1), 0)
	})
}

// An administrator takes all nodes down, and rolls all disks back. That needs neither force nor a full resync.
func TestSnapshotsOfAllDisksAreRestoredTogether(t *testing.T) {
	story := func(s *stage) {
		s.use(nA, 0, 1)
		s.Run(25 * Second)
		oldA, oldB := s.Nodes[nA].takeImages(), s.Nodes[nB].takeImages()
		s.forNothing(func() {
			s.primary(nA)
			s.writeForATick()
			s.secondary(nA)
			s.Run(Second)
		})
		s.powerOffAll()
		s.Nodes[nA].restore(oldA)
		s.Nodes[nB].restore(oldB)
		s.startAndWait(nA)
		s.refusesWith(nA, "was set back to an older image")
		s.restartAll()
		s.Run(30 * Second)
		s.use(nB, 1, 1)
		s.expectEqualAfter(0)
	}
	t.Run("pair", func(t *testing.T) { play(t, 2, story) })
	t.Run("tie-breaker", func(t *testing.T) { play(t, 3, story, majority, clients(nC)) })
}

// Writes go on while no node can store its high-water marks, and nobody loses quorum.
func TestHighWaterMarksHoldUpNoWrite(t *testing.T) {
	for name, spoil := range map[string]func(*stage, *voteFile){
		"stores fail": func(_ *stage, f *voteFile) { f.broken = true },
		"stores hang": func(s *stage, f *voteFile) { f.stuck = s.now + 50*Second },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.snapshotInUse()
				for _, n := range s.Nodes {
					spoil(s, &n.vols[0].vote)
				}
				for range 36 {
					began := s.now
					s.ends(s.submit(nA, replication.OpWrite, 1), 0)
					s.expect(s.now-began < Second/4, "a write has taken %d ms", (s.now-began)/1e6)
					s.Run(Second)
				}
				s.quorate(nA, nB, nC)
				for _, n := range s.Nodes {
					n.vols[0].vote.broken = false
				}
			}, majority, clients(nC))
		})
	}
}

func TestHighWaterMarksCostLittle(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.snapshotInUse()
		stores, began := s.count("high-water marks stored"), s.now
		for range 5 {
			s.writeForATick()
		}
		// A node stores its own counter at each tick, and then the news of each peer, if those do not come together.
		ticks := int((s.now-began)/(10*Second)) + 1
		s.expect(stores() <= ticks*len(s.Nodes)*len(s.Nodes), "%d stores in %d ticks", stores(), ticks)

		s.Run(25 * Second)
		clear(s.Cover)
		s.Run(600 * Second)
		for what := range s.Cover {
			s.expect(!strings.Contains(what, "high-water marks") && !strings.Contains(what, "P_VOTE") && !strings.Contains(what, "P_AL_SEQ"), "idle, and %s", what)
		}
		s.are(state.UpToDate, nA, nB)
	}, majority, clients(nC))
}
