package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// These scenarios have an unverified block while a resync runs between disks that parted when one of them was in use.

// roomElsewhere makes room for writes from otherExtent on. A crash after those does not mark the unverified block.
func roomElsewhere(s *stage) { s.Conf.Sectors = (otherExtent + 200) * unit.SectorsPerBit }

// playApart plays a story after the unverified block has been written, and has left the activity logs of A and B.
func playApart(t *testing.T, story func(*stage), setups ...setup) {
	playUnverified(t, func(s *stage) {
		s.secondary(nA)
		s.Run(pagesAreKept)
		for _, n := range []int{nA, nB} {
			s.do(n, detaching)
			s.attachAll()
			s.isWhole()
		}
		s.primary(nA)
		s.write(nA, otherExtent, 1) // Its flush makes the pages stable.
		story(s)
	}, append(setups, roomElsewhere, slowly)...)
}

// hasThirdDisk reports whether C has a disk.
func (s *stage) hasThirdDisk() bool { return len(s.Nodes) > 2 && !s.client(s.Nodes[nC]) }

// corruptsUnverified corrupts the block without a checksum on the disk of n, and on a third disk, which then has
// nothing to say.
func (s *stage) corruptsUnverified(n int) {
	if s.hasThirdDisk() {
		s.vol(nC).sums.forget(unverified)
	}
	s.vol(n).sums.forget(unverified)
	s.corrupts(n)
}

// readsDuringResync reads the unverified block on A while a resync runs between A and B.
func (s *stage) readsDuringResync() {
	isRunning := func() bool { return s.peer(nA, nB).Repl.Syncing() && s.peer(nB, nA).Repl.Syncing() }
	s.await("a resync", isRunning)
	s.ends(s.submit(nA, replication.OpRead, unverified), 0)
	s.expect(isRunning(), "the resync has ended too early")
	s.expect(s.Cover[corruptionGetsPast] == 0, "corruption is served")
}

func TestPrimaryAsksItsTargetAboutACleanBlock(t *testing.T) {
	goesOnAlone := func(s *stage) {
		s.isolate(s.Nodes[nB])
		s.write(nA, otherExtent, 100)
	}
	for name, story := range map[string]func(*stage){
		"the peer leaves after the crash": func(s *stage) {
			s.replaceEngine(s.Nodes[nA])
			s.resumesBesidePeer()
			s.isWhole()
			s.write(nA, otherExtent, 1)
			goesOnAlone(s)
		},
		"the peer leaves before the crash": func(s *stage) {
			goesOnAlone(s)
			s.secondary(nA)
			s.kill(nA)
			s.start(nA)
			s.Run(30 * Second) // A resync with C ends meanwhile.
			s.do(nA, byForce)
		},
		"all lose power while the peer is away": func(s *stage) {
			goesOnAlone(s)
			s.powerOffAll()
			s.startAll()
			s.Run(30 * Second) // A resync with C ends meanwhile.
			s.do(nA, byForce)
		},
		"the peer loses power": func(s *stage) {
			s.powerOff(nB)
			s.write(nA, otherExtent, 100)
			s.isolate(s.Nodes[nB])
			s.start(nB)
		},
	} {
		t.Run(name, func(t *testing.T) {
			playApart(t, func(s *stage) {
				story(s)
				s.corruptsUnverified(nA)
				s.link(nA, nB).Heal() // So A is the source, and not C.
				s.readsDuringResync()
				s.healAll()
				s.hasNoCorruption()
			})
		})
	}
}

func TestPrimaryAsksItsTargetAfterAResize(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, unverified, 1)
		s.resize(nA, 2*allSectors, false)
		s.await("a resync", func() bool { return s.peer(nB, nA).Repl.Syncing() })
		s.corruptsUnverified(nA)
		s.readsDuringResync()
		s.hasNoCorruption()
	}, roomy, slowly, allKeepSums)
}

// A Primary that is the target of a resync reads its clean blocks from its own disk.
func TestPrimaryAsksItsSourceAboutACleanBlock(t *testing.T) {
	playApart(t, func(s *stage) {
		s.secondary(nA)
		s.isolate(s.Nodes[nA])
		s.Run(30 * Second)
		s.use(nB, otherExtent, 200)
		s.link(nA, nB).Heal()
		s.syncs(nB, nA)
		s.primary(nA)
		s.vol(nA).sums.forget(unverified)
		s.corrupts(nA)
		s.readsDuringResync()
		s.healAll()
		s.hasNoCorruption()
	})
}

// C has got the corruption while B was away, and is away when A finds it out. The repair has to reach C too.
func TestRepairOfACleanBlockReachesAThirdDisk(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, unverified, 1)
		s.Run(pagesAreKept)
		s.secondary(nA)
		for _, n := range []int{nA, nB} {
			s.do(n, detaching)
			s.attachAll()
			s.isWhole()
		}
		s.primary(nA)
		s.isolate(s.Nodes[nB])
		s.write(nA, otherExtent, 100)
		s.vol(nA).sums.forget(unverified)
		s.corrupts(nA)
		s.do(nC, command{Kind: replication.CmdInvalidate})
		s.are(state.UpToDate, nC)
		s.isolate(s.Nodes[nC])
		s.Run(30 * Second)
		s.link(nA, nB).Heal()
		s.await("a resync", func() bool { return s.peer(nA, nB).Repl.Syncing() && s.peer(nB, nA).Repl.Syncing() })
		s.submit(nA, replication.OpRead, unverified)
		s.are(state.UpToDate, nB)
		s.Run(30 * Second)
		s.ends(s.submit(nA, replication.OpRead, unverified), 0)
		before := s.written(nC)
		s.healAll()
		s.isWhole()
		s.expect(s.written(nC) > before, "C keeps its copy")
	}, roomElsewhere, slowly, allKeepSums)
}

// The crash of B marks the block only between A and B, so C is not owed it.
func TestResyncSpreadsNoCorruptionWhileAThirdDiskIsAway(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, unverified, 1)
		s.Run(pagesAreKept)
		s.write(nA, unverified+1, 1)
		s.powerOff(nB)
		s.write(nA, unverified+2, 1)
		s.isolate(s.Nodes[nC])
		s.corruptsUnverified(nA)
		s.start(nB)
		s.are(state.UpToDate, nB)
		s.expect(s.Cover[corruptionGetsPast] == 0, "corruption is sent")
		s.healAll()
		s.hasNoCorruption()
	}, suspending, allKeepSums)
}

// The crash of B marks the extents of its activity log, so the block is owed although both disks have its last write.
func TestResyncOfACrashedSecondarySpreadsNoCorruption(t *testing.T) {
	for _, losesPower := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, unverified, 1)
			s.Run(pagesAreKept)
			s.write(nA, unverified+1, 1)
			s.Nodes[nB].Kill(losesPower)
			s.write(nA, unverified+2, 1)
			s.corruptsUnverified(nA)
			s.start(nB)
			s.hasNoCorruption()
			s.expect(s.Cover[copyIsTaken] == 1, "the copy of B is not taken")
		}, majority, clients(nC), allKeepSums)
	}
}

// writesIntoLostCache writes the unverified block and then so many others. B loses them all with its cache.
func (s *stage) writesIntoLostCache(others int) {
	for b := range 1 + others {
		write := s.submit(nA, replication.OpWrite, unverified+b)
		for !write.Done {
			s.Run(100e3)
		}
	}
	s.vol(nB).disk.cache = nil
	s.powerOff(nB)
	s.Run(Second)
}

// B lacks a write that A began before they parted. Its older copy fits its checksum, and the copy of A has none.
func TestOlderCopyLosesToAWriteFromBeforeTheDivergence(t *testing.T) {
	for name, loseWrite := range map[string]func(*stage){
		"the write is lost with the connection": func(s *stage) {
			s.link(nA, nB).Cut()
			s.ends(s.submit(nA, replication.OpWrite, unverified), 0)
		},
		"the write is lost with the cache of B": func(s *stage) { s.writesIntoLostCache(0) },
		"the write is folded, and then lost":    func(s *stage) { s.writesIntoLostCache(300) },
		"the disk of B refuses the write": func(s *stage) {
			s.vol(nB).disk.WriteErrors = 1
			write := s.submit(nA, replication.OpWrite, unverified)
			s.until("n0 <- n1 P_NEG_ACK", func() { s.link(nA, nB).Cut(); s.link(nA, nB).Reset() })
			s.ends(write, 0)
			s.vol(nB).disk.WriteErrors = 0
			s.Run(Second)
			s.attachAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			playUnverified(t, func(s *stage) {
				s.Run(pagesAreKept)
				s.write(nA, unverified+1, 1) // Its flush makes the pages stable.
				loseWrite(s)
				s.vol(nA).sums.forget(unverified)
				s.healAll()
				s.restartAll()
				s.isWhole()
				s.ends(s.submit(nA, replication.OpRead, unverified), 0)
				s.expect(s.Cover[copyIsTaken] == 0, "the older copy has won")
			}, volatile)
		})
	}
}

// The Primary has no disk, and reads from the source of a resync.
func TestServerAsksItsTargetAboutACleanBlock(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, unverified, 1)
		s.Run(pagesAreKept)
		s.secondary(nC)
		for _, n := range []int{nA, nB} {
			s.do(n, detaching)
			s.attachAll()
			s.isWhole()
		}
		s.primary(nC)
		s.isolate(s.Nodes[nB])
		s.write(nC, otherExtent, 100)
		s.corruptsUnverified(nA)
		s.healAll()
		isRunning := func() bool { return s.peer(nA, nB).Repl.Syncing() && s.peer(nB, nA).Repl.Syncing() }
		s.await("a resync", isRunning)
		s.ends(s.submit(nC, replication.OpRead, unverified), 0)
		s.expect(isRunning(), "the resync has ended too early")
		s.expect(s.Cover[corruptionGetsPast] == 0, "corruption is served")
		s.secondary(nC)
		s.hasNoCorruption()
	}, majority, clients(nC), roomElsewhere, slowly, allKeepSums)
}

// B misses a write of the Primary during its resync, and A has not heard of that yet. The older copy fits its checksum, and the
// copy of A has none.
func TestOlderCopyLosesToAWriteOfAThirdNode(t *testing.T) {
	for _, pause := range []int64{0, Second, 30 * Second} {
		play(t, 3, func(s *stage) {
			s.primary(nC)
			s.write(nC, unverified, 1)
			s.Run(pagesAreKept)
			s.secondary(nC)
			s.primary(nC)
			s.isolate(s.Nodes[nB])
			s.write(nC, otherExtent, 100)
			s.healAll()
			s.await("a resync", func() bool { return s.peer(nA, nB).Repl.Syncing() && s.peer(nB, nA).Repl.Syncing() })
			s.link(nB, nC).Cut()
			write := s.submit(nC, replication.OpWrite, unverified)
			s.Run(Second/10 + pause)
			s.vol(nA).sums.forget(unverified)
			s.ends(s.submit(nC, replication.OpRead, unverified), 0)
			s.ends(write, 0)
			s.healAll()
			s.isWhole()
			s.ends(s.submit(nC, replication.OpRead, unverified), 0)
			s.expect(s.Cover[copyIsTaken] == 0, "the older copy has won")
		}, majority, clients(nC), roomElsewhere, slowly, allKeepSums)
	}
}

// A cannot read the block, and has no checksum of it. Nothing shows that the copy of B is damaged, so the one of C has
// to count.
func TestDamagedOfferLosesToAThirdDisk(t *testing.T) {
	for name, isAway := range map[string]bool{"in sync": false, "away": true} {
		t.Run(name, func(t *testing.T) {
			playWithoutRecovery(t, 3, func(s *stage) {
				copyOn := func(n int) uint64 { return s.vol(n).disk.now.data[unverified*unit.SectorsPerBit] }
				s.primary(nA)
				s.write(nA, unverified, 1)
				s.Run(pagesAreKept)
				if isAway {
					s.cut(nC, nA, nB)
					s.Run(30 * Second)
				}
				s.write(nA, unverified+1, 1)
				good := copyOn(nA)
				s.powerOff(nB)
				s.write(nA, unverified+2, 1)
				s.vol(nA).sums.forget(unverified)
				s.spoil(nA, unverified)
				s.damage(nB, unverified)
				s.start(nB)
				s.Run(60 * Second)
				s.healAll()
				s.isWhole()
				s.expect(copyOn(nA) == good && copyOn(nB) == good && copyOn(nC) == good, "the damage has spread")
			}, func(s *stage) { s.Conf.Res.Quorum.Nodes = 0 }, allKeepSums)
		})
	}
}

// The Primary has no disk, and begins beside A alone. It has written nothing before the divergence.
func TestLaterPrimarySpreadsNoCorruption(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, unverified, 1)
		s.Run(pagesAreKept)
		s.write(nA, unverified+1, 1)
		s.powerOffAll()
		s.corrupts(nA)
		s.start(nA)
		s.start(nC)
		s.Run(30 * Second)
		s.primary(nC)
		s.write(nC, unverified+2, 1)
		s.start(nB)
		s.isWhole()
		s.secondary(nC)
		s.hasNoCorruption()
		s.expect(s.Cover[copyIsTaken] == 1, "the copy of B is not taken")
	}, majority, clients(nC), allKeepSums)
}

// As in TestBlockThatWasReadStaysAsItIs, but the Primary has no disk. With a third disk it may read from that one.
func TestBlockThatALaterPrimaryHasReadStaysAsItIs(t *testing.T) {
	for name, servers := range map[string][]int{"from the source": {nA}, "from a third disk": {nA, nD}} {
		t.Run(name, func(t *testing.T) {
			play(t, 2+len(servers), func(s *stage) {
				copyOn := func(n int) uint64 { return s.vol(n).disk.now.data[unverified*unit.SectorsPerBit] }
				s.primary(nA)
				s.write(nA, unverified, 1)
				s.Run(pagesAreKept)
				s.link(nA, nB).Cut()
				s.submit(nA, replication.OpWrite, unverified)
				s.Run(50e6)
				s.powerOffAll()
				s.start(nC)
				for _, n := range servers {
					s.start(n)
				}
				s.Run(30 * Second)
				s.Do(s.Nodes[nC], command{Kind: replication.CmdPrimary, Force: true})
				seen := copyOn(nA)
				s.expect(seen != copyOn(nB), "the copies are equal")
				s.ends(s.submit(nC, replication.OpRead, unverified), 0)
				s.start(nB)
				s.healAll()
				s.isWhole()
				s.expect(copyOn(nA) == seen && copyOn(nB) == seen, "the block has changed")
			}, clients(nC), noCaches, allKeepSums)
		})
	}
}

// partsWithOtherLogs leaves the unverified block in the activity log of B, and not in that of A.
func (s *stage) partsWithOtherLogs() {
	s.primary(nA)
	s.write(nA, unverified, 1)
	s.Run(pagesAreKept)
	s.secondary(nA)
	s.do(nA, detaching)
	s.attachAll()
	s.isWhole()
	s.primary(nA)
	s.write(nA, otherExtent, 1)
}

// All lose power, and C stays away. Only the crash of B has marked the block, so A does not owe it to C.
func TestPowerCutSpreadsNoCorruptionWhileAThirdDiskIsAway(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.partsWithOtherLogs()
		s.powerOffAll()
		s.corrupts(nA)
		s.start(nA)
		s.start(nB)
		s.await("a resync from A", func() bool { return s.peer(nA, nB).Repl == state.SyncSource })
		s.are(state.UpToDate, nB)
		s.expect(s.Cover[copyIsTaken] == 1, "the copy of B is not taken")
		s.start(nC)
		s.hasNoCorruption()
	}, majority, roomElsewhere, slowly, allKeepSums)
}

// A and C have the same copy, and A takes another from B. C has to get that too, even if A loses power at once.
func TestBlockThatIsTakenIsOwedToAThirdDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.partsWithOtherLogs()
		s.powerOffAll()
		s.corrupts(nA)
		s.start(nA)
		s.start(nB)
		for s.Cover[copyIsTaken] == 0 {
			s.expect(s.Now() < 1000*Second, "the copy of B is not taken")
			s.Run(10e3)
		}
		s.powerOffAll()
		s.start(nA)
		s.Run(Second)
		s.expect(s.Nodes[nA].Core.MayDiffer(0, nC, unverified*unit.SectorsPerBit), "C is not owed the block")
	}, majority, roomElsewhere, slowly, allKeepSums)
}

// A write has reached only A, which dies. When A is back, its Primary is a Secondary, and the older copy of B may win. So that
// write must not have succeeded meanwhile.
func TestWriteThatOnlyADeadDiskHasDoesNotSucceed(t *testing.T) {
	for name, quorum := range map[string]setup{"without quorum": func(*stage) {}, "with errors": majority, "suspending": suspending} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nC)
				s.write(nC, unverified, 1)
				s.link(nC, nB).Cut()
				write := s.submit(nC, replication.OpWrite, unverified)
				s.await("the write on A", func() bool { return s.vol(nA).disk.now.data[write.sector] == write.valueOf(write.sector) })
				s.Run(100e6)
				s.kill(nA)
				s.Run(30 * Second)
				s.expect(!write.Done || write.Errno != 0, "the write has succeeded")
			}, quorum, clients(nC), allKeepSums)
		})
	}
}

// playBesideAnOwedDisk plays a story while A resyncs B after a crash of both. C is away, and is owed other blocks than
// the one in block, which is clean between all three.
func playBesideAnOwedDisk(t *testing.T, story func(*stage)) {
	playWithoutRecovery(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, unverified, 1)
		s.Run(pagesAreKept)
		s.secondary(nA)
		for _, n := range []int{nA, nB, nC} {
			s.do(n, detaching)
			s.attachAll()
			s.isWhole()
		}
		s.primary(nA)
		s.isolate(s.Nodes[nC])
		s.Run(30 * Second)
		s.write(nA, otherExtent, 100)
		s.kill(nA)
		s.kill(nB)
		s.start(nA)
		s.start(nB)
		story(s)
	}, func(s *stage) { s.Conf.Res.Quorum.Nodes = 0 }, roomElsewhere, slowly, allKeepSums)
}

// B cannot vouch for its copy, so A keeps its corruption. A bit toward C would have the corruption sent there.
func TestCleanUnverifiedBlockIsNotOwedToAThirdDisk(t *testing.T) {
	playBesideAnOwedDisk(t, func(s *stage) {
		s.vol(nA).sums.forget(unverified)
		s.vol(nB).sums.forget(unverified)
		s.corrupts(nA)
		s.await("a resync", func() bool { return s.peer(nA, nB).Repl == state.SyncSource && s.peer(nB, nA).Repl.Syncing() })
		s.primary(nA)
		s.ends(s.submit(nA, replication.OpRead, unverified), 0)
		s.are(state.UpToDate, nB)
		before := s.Cover[corruptionGetsPast]
		s.healAll()
		s.are(state.UpToDate, nC)
		s.expect(s.Cover[corruptionGetsPast] == before, "the corruption of A is sent to C")
	})
}

// The shell may ask for the data of a target after the disk has gone.
func TestQuestionAfterADetachIsNotSent(t *testing.T) {
	playBesideAnOwedDisk(t, func(s *stage) {
		s.await("a resync", func() bool { return s.peer(nA, nB).Repl == state.SyncSource })
		s.Do(s.Nodes[nA], command{Kind: replication.CmdDetach, Force: true})
		q := compare.Question{Prospect: compare.Prospect{Node: nB, Counts: 1, IsTarget: true}, First: unverified, WantsData: true}
		s.Nodes[nA].step(&replication.Event{Kind: replication.EvQuestion, Question: &q})
		s.Run(Second)
		s.expect(s.Cover[copyIsTaken] == 0 && s.vol(nA).Disk() == state.Diskless, "the question has had an effect")
	})
}
