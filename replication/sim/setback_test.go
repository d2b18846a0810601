package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// These tests are about disks that are rolled back to older images (rule DiskRollback).

// otherExtent is a block outside the extent of block 0.
const otherExtent = 4 << 20 / unit.BlockSize

func twoExtents(s *stage) { s.Conf.Sectors = (otherExtent + 8) * unit.SectorsPerBit }

// playEverywhere plays a story that sets back the disk of node n, in three nodes with and without a record. For the
// Primary nA it also plays it in a pair. The Secondary of a pair writes no activity log, and counts only at a tick.
func playEverywhere(t *testing.T, n int, story func(*stage)) {
	if n == nA {
		t.Run("pair", func(t *testing.T) { play(t, 2, story, twoExtents) })
	}
	t.Run("without quorum", func(t *testing.T) { play(t, 3, story, twoExtents) })
	t.Run("with quorum", func(t *testing.T) { play(t, 3, story, majority, twoExtents) })
}

// outdatedImage returns images of a running node that lack a write of the Primary nA. They look like the disks of a
// node that has crashed in the present generation.
func (s *stage) outdatedImage(n int) images {
	s.primary(nA)
	s.write(nA, 0, 1)
	old := s.Nodes[n].takeImages()
	s.write(nA, otherExtent, 1)
	s.Run(5 * Second)
	return old
}

func (s *stage) crashAndRestore(n int, old images) {
	s.Nodes[n].Kill(true)
	s.Nodes[n].exposed = nil
	s.Nodes[n].restore(old)
}

// setBacks returns how often a node has found that its disk was rolled back.
func (s *stage) setBacks() int {
	return s.Cover[s.names.transition(&replication.Transition{Kind: replication.StSetBack})]
}

func (s *stage) expectEqualAfter(setBacks int) {
	s.await("a resync", func() bool { return s.Quiet() && s.InSync() })
	s.expect(slices.Equal(s.vol(nA).disk.now.data, s.vol(nB).disk.now.data), "the disks differ")
	s.expect(s.setBacks() == setBacks, "a disk was found out %d times, want %d", s.setBacks(), setBacks)
}

func TestImageOfASecondary(t *testing.T) {
	// Each story runs between the last write that the image lacks and the loss of power.
	stories := map[string]func(*stage){
		"nothing else happens": func(*stage) {},
		"a switch-over":        func(s *stage) { s.secondary(nA); s.primary(nA); s.write(nA, 1, 1) },
		"the node is restarted": func(s *stage) {
			s.kill(nB)
			s.start(nB)
			s.await("a resync", s.InSync)
		},
		"the Primary is demoted": func(s *stage) { s.secondary(nA) },
	}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			playEverywhere(t, nB, func(s *stage) {
				old := s.outdatedImage(nB)
				story(s)
				s.Run(Second)
				s.crashAndRestore(nB, old)
				s.start(nB)
				s.expectEqualAfter(1)
			})
		})
	}
}

// An image that was taken without a Primary does not pass for a crashed disk, so its activity log repairs nothing.
// It must be found out even if all later writes go to extents that are in that log.
func TestImageBetweenTwoPrimaries(t *testing.T) {
	for _, n := range []int{nA, nB} {
		t.Run(fmt.Sprint("node ", n), func(t *testing.T) {
			playEverywhere(t, n, func(s *stage) {
				s.use(nA, 0, 1)
				s.Run(5 * Second)
				old := s.Nodes[n].takeImages()
				s.use(nA, 1, 1)
				s.Run(5 * Second)
				s.crashAndRestore(n, old)
				s.start(n)
				s.expectEqualAfter(1)
			})
		})
	}
}

// A crashed Primary is the source of the resync that follows. One that was rolled back must not be.
func TestImageOfAPrimary(t *testing.T) {
	playEverywhere(t, nA, func(s *stage) {
		s.crashAndRestore(nA, s.outdatedImage(nA))
		s.start(nA)
		s.expectEqualAfter(1)
	})
}

func TestImageIsAttachedWhileConnected(t *testing.T) {
	for _, n := range []int{nA, nB} {
		t.Run(fmt.Sprint("node ", n), func(t *testing.T) {
			playEverywhere(t, n, func(s *stage) {
				old := s.outdatedImage(n)
				s.await("the detach", s.vol(n).Detach(false).OK)
				s.Nodes[n].restore(old)
				s.await("the attach", s.vol(n).Attach(s.Conf.Disk).OK)
				s.expectEqualAfter(1)
				s.never("conn Connected -> NetworkFailure")
			})
		})
	}
}

// The attach initialises the activity log. The sequence number has to survive that.
func TestImageIsAttachedTwiceBeforeItMeetsAPeer(t *testing.T) {
	playEverywhere(t, nB, func(s *stage) {
		s.crashAndRestore(nB, s.outdatedImage(nB))
		s.eachLink(s.Nodes[nB], (*link).Cut)
		s.start(nB)
		s.Run(Second)
		s.Nodes[nB].Kill(true)
		s.start(nB)
		s.healAll()
		s.expectEqualAfter(1)
	})
}

// A node that was away still remembers the earlier sequence number. It must not spoil the disk after its repair.
func TestImageIsFoundOutOnlyOnce(t *testing.T) {
	play(t, 3, func(s *stage) {
		old := s.outdatedImage(nB)
		s.secondary(nA)
		s.cut(nC, nA, nB)
		for round := 1; round <= 2; round++ {
			s.crashAndRestore(nB, old)
			s.start(nB)
			s.await("the disk is found out", func() bool { return s.setBacks() == round })
			s.are(state.UpToDate, nB)
			s.Run(Second)
		}
		s.kill(nB)
		s.start(nB)
		s.healAll()
		s.expectEqualAfter(2)
	}, majority, twoExtents)
}

func TestTieBreakerFindsAnImageOut(t *testing.T) {
	play(t, 3, func(s *stage) {
		old := s.outdatedImage(nB)
		s.crashAndRestore(nB, old)
		s.kill(nA)
		s.Nodes[nA].exposed = nil
		s.start(nB)
		s.Run(30 * Second)
		s.are(state.Inconsistent, nB)
		s.refuses(nB, promotion)
		s.start(nA)
		s.expectEqualAfter(1)
	}, majority, clients(nC), twoExtents)
}

// An administrator may want the older data. The peer then gets all of them, and keeps none of its later writes.
func TestImageThatIsPromotedIsCopiedInFull(t *testing.T) {
	for _, nodeKnows := range []bool{false, true} {
		play(t, 2, func(s *stage) {
			old := s.outdatedImage(nA)
			s.crashAndRestore(nA, old)
			if !nodeKnows {
				s.vol(nA).vote.highWaterMarks.data = nil
			}
			s.link(nA, nB).Cut()
			s.start(nA)
			s.Run(30 * Second)
			s.do(nA, command{Kind: replication.CmdPrimary, Force: nodeKnows})
			s.write(nA, 1, 1)
			s.healAll()
			s.expectEqualAfter(1)
			s.expect(s.vol(nB).disk.now.data[otherExtent*unit.SectorsPerBit] == 0, "the peer has kept a write that the image lacks")
			s.write(nA, otherExtent, 1) // The oracle does not know that the write was given up.
		}, twoExtents)
	}
}

// An administrator has told the peer to give up its data, so the older disk stays good and is copied in full.
func TestImageWinsAgainstDiscardMyData(t *testing.T) {
	play(t, 2, func(s *stage) {
		old := s.outdatedImage(nA)
		s.crashAndRestore(nA, old)
		s.link(nA, nB).Cut()
		s.do(nB, command{Kind: replication.CmdDisconnect, Peer: nA, Force: true})
		s.do(nB, command{Kind: replication.CmdConnect, Peer: nA, Net: &replication.NetConf{DiscardMyData: true}})
		s.start(nA)
		s.healAll()
		s.expectEqualAfter(1)
		s.expect(s.vol(nB).disk.now.data[otherExtent*unit.SectorsPerBit] == 0, "the peer has kept a write that the image lacks")
		s.primary(nA)
		s.write(nA, otherExtent, 1) // The oracle does not know that the write was given up.
	}, twoExtents)
}

// Both disks are rolled back, and meet each other before they meet the tie-breaker that knows better.
func TestTwoImagesMeetEachOtherFirst(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		oldA, oldB := s.Nodes[nA].takeImages(), s.Nodes[nB].takeImages()
		s.write(nA, otherExtent, 1)
		s.Run(5 * Second)
		s.crashAndRestore(nA, oldA)
		s.crashAndRestore(nB, oldB)
		s.cut(nC, nA, nB)
		s.start(nA)
		s.start(nB)
		s.Run(30 * Second)
		s.cut(nA, nB) // The disk that is found out first could otherwise be synchronised from the other one.
		s.eachLink(s.Nodes[nC], (*link).Heal)
		s.await("both disks are found out", func() bool { return s.setBacks() == 2 })
		s.healAll()
		s.Run(30 * Second)
		s.are(state.Inconsistent, nA, nB)
		s.refuses(nA, promotion)
		s.do(nA, command{Kind: replication.CmdPrimary, Force: true})
		s.write(nA, otherExtent, 1) // The oracle does not know that the write was given up.
		s.expectEqualAfter(2)
	}, majority, clients(nC), twoExtents)
}

func TestCrashIsNotTakenForAnImage(t *testing.T) {
	playEverywhere(t, nB, func(s *stage) {
		s.outdatedImage(nB)
		for range 3 {
			s.Nodes[nB].Kill(true)
			s.start(nB)
			s.expectEqualAfter(0)
			s.write(nA, otherExtent, 1)
		}
	})
}

// A lower sequence number after a power cut would make a good disk Inconsistent.
func TestALSeqOutlastsPowerCutsDuringAnAttach(t *testing.T) {
	for name, beforehand := range map[string]func(*stage){"after a crash": func(*stage) {}, "after a demotion": func(s *stage) { s.secondary(nA) }} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.outdatedImage(nB)
				beforehand(s)
				s.Run(Second)
				v, dice := s.vol(nB), Rand{1}
				open := func(dev *image) *mdfile.File {
					f, err := mdfile.Open(mdfile.Location{Device: dev, Placement: v.place.Placement, Capacity: v.place.Capacity})
					s.expect(err == nil, "%v", err)
					return f
				}
				dev := newImage(v.metaBase(), slices.Clone(v.meta.now.meta))
				f := open(dev)
				want := f.ALSeq()
				s.expect(want.Disk != 0, "the disk has no sequence number")
				dev.synced = func() {
					for range 50 {
						got := open(newImage(dev.base, dev.torn(&dice))).ALSeq()
						s.expect(got == want, "a power cut leaves the sequence number %v, want %v", got, want)
					}
				}
				_, err := f.ApplyAL()
				s.expect(err == nil && f.ALSeq() == want, "the attach leaves the sequence number %v, want %v (%v)", f.ALSeq(), want, err)
			}, twoExtents)
		})
	}
}

// The image has the generation that the source's bitmap counts from, but the source has cleared bits since.
func TestImageIsRestoredDuringAResync(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		play(t, nodes, func(s *stage) {
			s.use(nA, 0, 1)
			s.Run(5 * Second)
			s.kill(nB)
			old := s.Nodes[nB].takeImages()
			s.Run(30 * Second)
			s.use(nA, 0, 200)
			s.start(nB)
			s.until("WFBitMapT -> SyncTarget", func() {})
			s.Run(2 * Second)
			s.expect(s.vol(nB).Disk() == state.Inconsistent, "the resync has ended too early")
			s.crashAndRestore(nB, old)
			s.start(nB)
			s.expectEqualAfter(1)
		}, slowly)
	}
}
