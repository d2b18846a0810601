package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// These scenarios corrupt a block, or let it differ, on a disk whose checksums a crash has made hints.

const (
	unverified         = 40
	corruptionGetsPast = "checksums: corruption gets past, and no good copy is in reach"
	copyIsTaken        = "checksums: a block is taken from the target of a resync"
	pagesAreKept       = 65 * Second // The pages of all earlier writes are stored by then.
)

func allKeepSums(s *stage) {
	before := s.prepare
	s.prepare = func() {
		if before != nil {
			before()
		}
		s.keepSums(1)
		s.alwaysKeepsSums = true
		for _, n := range s.Nodes {
			n.vols[0].disk.makeRoomForSums()
		}
	}
}

func playUnverified(t *testing.T, story func(*stage), setups ...setup) {
	for _, l := range []verifiedLayout{
		{"pair", 2, 2, nil},
		{"two disks and a tie-breaker", 3, 2, []setup{majority, clients(nC)}},
		{"three disks", 3, 3, []setup{majority}},
	} {
		t.Run(l.name, func(t *testing.T) {
			play(t, l.nodes, func(s *stage) {
				s.primary(nA)
				s.write(nA, unverified-2, 5)
				story(s)
			}, append(append(l.setups, setups...), allKeepSums)...)
		})
	}
}

func (s *stage) corrupts(n int) { s.vol(n).disk.corruptSector(unverified*unit.SectorsPerBit + 5) }

func (s *stage) startAll() {
	for n := range s.Nodes {
		s.start(n)
	}
}

func (s *stage) isWhole() {
	s.await("equal disks", func() bool { return s.Quiet() && s.InSync() })
}

// hasNoCorruption has a Primary read the block, and demands that no corruption was served or sent, and that none is left.
func (s *stage) hasNoCorruption() {
	s.isWhole()
	if !s.Nodes[nA].Core.Primary() {
		s.primary(nA)
	}
	s.ends(s.submit(nA, replication.OpRead, unverified), 0)
	s.Run(10 * Second)
	s.expect(s.Cover[corruptionGetsPast] == 0, "corruption has left a disk")
	s.expect(len(s.vol(nA).disk.corrupt)+len(s.vol(nB).disk.corrupt) == 0, "the corruption is not repaired")
}

// resumesBesidePeer promotes A again after the handshake with B, as its daemon does.
func (s *stage) resumesBesidePeer() {
	s.await("a connection", func() bool { return s.peer(nA, nB).Repl >= state.Established })
	s.await("the Primary", func() bool { s.resumeAll(); return s.Nodes[nA].Core.Primary() && s.Nodes[nA].open() })
}

func TestCrashedDaemonSpreadsNoCorruption(t *testing.T) {
	playUnverified(t, func(s *stage) {
		s.corrupts(nA)
		s.replaceEngine(s.Nodes[nA])
		s.resumesBesidePeer()
		s.ends(s.submit(nA, replication.OpRead, unverified), 0)
		s.hasNoCorruption()
	}, slowly)
}

func TestPowerCutOfAllSpreadsNoCorruption(t *testing.T) {
	for name, n := range map[string]int{"on the Primary": nA, "on a Secondary": nB} {
		t.Run(name, func(t *testing.T) {
			playUnverified(t, func(s *stage) {
				s.Run(pagesAreKept)
				s.write(nA, unverified+1, 1)
				s.powerOffAll()
				s.corrupts(n)
				s.startAll()
				s.hasNoCorruption()
			})
		})
	}
}

func TestBadSectorAfterAPowerCutStallsNoResync(t *testing.T) {
	for name, n := range map[string]int{"on the Primary": nA, "on a Secondary": nB} {
		t.Run(name, func(t *testing.T) {
			playUnverified(t, func(s *stage) {
				s.powerOffAll()
				s.spoil(n, unverified)
				s.startAll()
				s.isWhole()
				s.primary(nA)
				s.ends(s.submit(nA, replication.OpRead, unverified), 0)
			})
		})
	}
}

func TestSurvivorsBadSectorInAnUnwrittenBlockStallsNoResync(t *testing.T) {
	playUnverified(t, func(s *stage) {
		s.powerOff(nA)
		s.Run(30 * Second)
		s.spoil(nB, unverified+20)
		s.start(nA)
		if len(s.Nodes) > 2 && !s.client(s.Nodes[nC]) {
			s.primary(nB) // A third disk in sync has the block that counts, and only a Primary can repair from it.
		}
		s.isWhole()
	})
}

// In these stories the target's copy is older, and fits its checksum. The oracle would miss the newer write.
func TestOlderCopyLoses(t *testing.T) {
	losesAfterCrash := func(s *stage) {
		s.replaceEngine(s.Nodes[nA])
		s.healAll()
		s.resumesBesidePeer()
		s.ends(s.submit(nA, replication.OpRead, unverified), 0)
		s.isWhole()
		s.ends(s.submit(nA, replication.OpRead, unverified), 0)
		s.expect(s.Cover[copyIsTaken] == 0, "the older copy has won")
	}
	t.Run("after the source has gone on alone", func(t *testing.T) {
		playUnverified(t, func(s *stage) {
			s.Run(pagesAreKept)
			s.leave(nB, nA)
			s.write(nA, unverified, 1)
			s.do(nB, command{Kind: replication.CmdConnect, Peer: nA})
			s.link(nA, nB).Cut()
			losesAfterCrash(s)
		})
	})
	t.Run("under protocol A", func(t *testing.T) {
		playUnverified(t, func(s *stage) {
			s.Run(pagesAreKept)
			s.link(nA, nB).Cut()
			s.ends(s.submit(nA, replication.OpWrite, unverified), 0)
			losesAfterCrash(s)
		}, async, func(s *stage) {
			s.prepare = func() {
				for _, l := range s.links {
					l.Async = true
				}
			}
		})
	})
	t.Run("after the target has lost its cache", func(t *testing.T) {
		playUnverified(t, func(s *stage) {
			s.Run(pagesAreKept)
			s.ends(s.submit(nA, replication.OpWrite, unverified), 0)
			s.vol(nB).disk.cache = nil
			s.powerOff(nB)
			s.start(nB)
			losesAfterCrash(s)
		}, volatile)
	})
}

// A and C have a write that B lacks, and that was never answered. C is away while A sends B its blocks.
func TestAThirdDiskKeepsNoWriteThatTheOthersDrop(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.ends(s.vol(nB).Submit(replication.OpWrite, unverified*unit.SectorsPerBit, unit.SectorsPerBit, false, nil), 0)
		s.Run(pagesAreKept)
		s.write(nB, unverified+1, 1) // Its flush makes the page stable.
		write := s.vol(nB).Submit(replication.OpWrite, unverified*unit.SectorsPerBit, 1, false, nil)
		has := func(n int) bool { return s.vol(n).disk.now.data[write.sector] == write.valueOf(write.sector) }
		s.await("the write on A and C", func() bool { return has(nA) && has(nC) })
		s.vol(nB).disk.cache, s.vol(nB).disk.flying = nil, nil
		s.powerOff(nB)
		s.link(nA, nC).Cut()
		s.link(nA, nB).Reset()
		s.cut(nB, nC)
		s.vol(nA).sums.forget(unverified) // As a write of a part of a block may have it do.
		s.start(nB)
		s.Run(30 * Second)
		s.healAll()
		s.isWhole()
		s.expect(has(nA) == has(nC), "the disks differ")
	}, majority, volatile, allKeepSums)
}

// In this run the target of a resync gets the name of its source's generation without the data.
func TestOlderCopyLosesUnderTheSameGeneration(t *testing.T) {
	if l := RunPair(Options{Seed: 945, Checksums: true, Level: 124}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// B has a write that A has missed when they part, and the Primary answers it afterwards.
func TestOlderCopyLosesBesideAThirdWriter(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, unverified, 1)
		s.Run(pagesAreKept)
		s.link(nC, nA).Cut()
		write := s.vol(nC).Submit(replication.OpWrite, unverified*unit.SectorsPerBit, 1, false, nil)
		s.await("the write on B", func() bool { return s.vol(nB).disk.now.data[write.sector] == write.valueOf(write.sector) })
		s.cut(nA, nB)
		s.ends(write, 0)
		s.ends(s.vol(nC).Submit(replication.OpFlush, 0, 0, false, nil), 0)
		s.heal(nA, nB, nC)
		s.isWhole()
		s.ends(s.submit(nC, replication.OpRead, unverified), 0)
		s.expect(s.Cover[copyIsTaken] == 0, "the older copy has won")
	}, majority, clients(nC), allKeepSums)
}

// A write was under way at the crash. Either copy is right, until an application has seen one.
func TestBlockThatWasReadStaysAsItIs(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, unverified, 1)
		s.Run(pagesAreKept)
		s.link(nA, nB).Cut()
		s.submit(nA, replication.OpWrite, unverified)
		s.Run(50e6)
		s.powerOffAll()
		s.start(nA)
		s.Do(s.Nodes[nA], command{Kind: replication.CmdPrimary, Force: true})
		seen := s.vol(nA).disk.now.data[unverified*unit.SectorsPerBit]
		s.expect(seen != s.vol(nB).disk.now.data[unverified*unit.SectorsPerBit], "the copies are equal")
		s.ends(s.submit(nA, replication.OpRead, unverified), 0)
		s.start(nB)
		s.healAll()
		s.are(state.UpToDate, nA, nB)
		s.isWhole()
		s.expect(s.vol(nA).disk.now.data[unverified*unit.SectorsPerBit] == seen, "the block has changed")
	}, noCaches, allKeepSums)
}
