package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// These tests are what bold runs have found, each cut down to a story.

// syncedPair returns a pair in sync at a protocol level, whose node A is Primary.
func syncedPair(t *testing.T, level uint32, edit func(*PairConfig)) *Story {
	conf := DefaultPair()
	conf.speak(level)
	edit(&conf)
	s := &Story{Pair: NewPair(1, conf)}
	run(t, s.World, func() {
		s.Up(s.A)
		s.Up(s.B)
		s.Wait(10*Second, "connected", func() bool { return s.allRepl(state.Established) })
		s.Do(s.A, replication.CmdPrimary, true)
		s.Wait(60*Second, "initial sync", s.InSync)
		s.Run(Second)
	})
	return s
}

// A Primary is demoted by force while its I/O waits for fencing. Its disk has a write that the peer
// never got: one that still waits under protocol C, one that was answered under protocol A.
func TestForcedDemotionWithWritesThatThePeerLacks(t *testing.T) {
	for _, level := range []uint32{101, 118, 124} {
		for _, protocol := range []replication.Protocol{replication.ProtocolA, replication.ProtocolC} {
			for _, peerRestarts := range []bool{false, true} {
				t.Run(fmt.Sprintf("level %d, protocol %d, peer restarts %v", level, protocol, peerRestarts), func(t *testing.T) {
					s := syncedPair(t, level, func(c *PairConfig) { c.Net.Protocol, c.Net.Fencing = protocol, replication.FPStonith })
					run(t, s.World, func() {
						s.Link.Cut()
						op := s.A.vols[0].Submit(replication.OpWrite, 0, 8, false, nil)
						s.Wait(60*Second, "I/O is suspended", func() bool { return s.A.Core.Status().SuspFencing })
						if peerRestarts {
							s.Run(Second) // otherwise the command comes before the connection is reported down
						}
						s.Do(s.A, replication.CmdSecondary, true)
						if protocol == replication.ProtocolC && op.Errno == 0 {
							s.failf("a write was answered with success that only an unfenced Primary had")
						}
						if peerRestarts {
							s.B.Kill(false)
							s.restart(s.B)
						}
						s.Link.Heal()
						s.Wait(60*Second, "in sync", s.InSync)
						s.Run(Second)
						s.CheckSettled()
					})
				})
			}
		}
	}
}

// A Primary that an administrator has suspended loses its peer, is demoted, and is started anew. The peer never got
// a write that was answered under protocol A.
func TestDemotionWhileTheGenerationIsPutOff(t *testing.T) {
	for _, level := range []uint32{101, 118, 124} {
		for _, force := range []bool{false, true} {
			t.Run(fmt.Sprintf("level %d, force %v", level, force), func(t *testing.T) {
				s := syncedPair(t, level, func(c *PairConfig) { c.Net.Protocol = replication.ProtocolA })
				run(t, s.World, func() {
					s.Link.Cut()
					s.writeStable(s.A.vols[0])
					s.Do(s.A, replication.CmdSuspendIO, false)
					s.Wait(60*Second, "the peer is missed", func() bool { return s.A.vols[0].Repl() == state.Off })
					s.Run(Second)
					s.Do(s.A, replication.CmdSecondary, force)
					s.A.Kill(false)
					s.restart(s.A)
					s.Link.Heal()
					s.Wait(60*Second, "in sync", s.InSync)
					s.Run(Second)
					s.CheckSettled()
				})
			})
		}
	}
}

// Under protocol C the peer has the write, but only in its disk's cache, and it loses power. The suspended Primary
// is demoted and started anew. It has no new generation, so it must count as crashed.
func TestDemotionAfterThePeerLostItsCache(t *testing.T) {
	for _, level := range []uint32{101, 118, 124} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			s := syncedPair(t, level, func(*PairConfig) {})
			run(t, s.World, func() {
				a := s.A.vols[0]
				for sector := range unit.Sector(16) {
					w := a.Submit(replication.OpWrite, 8*sector, 8, false, nil)
					s.Wait(10*Second, "a write", func() bool { return w.Done && w.Errno == 0 })
				}
				s.Link.Cut()
				s.Do(s.A, replication.CmdSuspendIO, false)
				s.B.Kill(true)
				s.Wait(60*Second, "the peer is missed", func() bool { return a.Repl() == state.Off })
				s.Run(Second)
				if a.OutOfSync() == 0 {
					s.failf("the Primary has marked no block, so the story shows nothing")
				}
				s.Do(s.A, replication.CmdSecondary, false)
				s.A.Kill(false)
				s.restart(s.A)
				s.restart(s.B)
				s.Link.Heal()
				s.endsEqual()
			})
		})
	}
}

// The source of the resync of new space loses its disk while its handler runs. The peer's disk is going to be
// overwritten, so a write that only the peer has done must not succeed. At level 101 the peer waits for the source,
// so the write may succeed, and then it has to be kept.
func TestSourceOfNewSpaceLosesItsDiskDuringItsHandler(t *testing.T) {
	for _, level := range []uint32{101, 118, 124} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			s := syncedPair(t, level, func(c *PairConfig) { c.Sectors, c.Disk.DiskSize = 8192, 4096 })
			run(t, s.World, func() {
				a, handlers := s.A.vols[0], s.Cover["handler before-resync-source"]
				s.A.before, s.sizes[0] = &Rand{1}, s.Conf.Sectors
				s.A.Command(replication.Command{Kind: replication.CmdResize, Size: s.Conf.Sectors})
				s.Wait(10*Second, "the handler runs", func() bool { return s.Cover["handler before-resync-source"] > handlers })
				a.Detach(true)
				s.Wait(Second, "the disk is gone", func() bool { return a.Disk() == state.Diskless })
				op := a.Submit(replication.OpWrite, 0, 8, false, nil)
				s.Wait(60*Second, "the write ends", func() bool { return op.Done })
				if op.Errno == 0 && level > 101 {
					s.failf("a write has succeeded that only the target of a resync has")
				}
				s.A.before = nil
				s.await(a.Attach(s.diskConf(a)))
				s.endsEqual()
			})
		})
	}
}

// A node is promoted without a disk, sends a write, and loses its peer before it hears of the generation that the peer
// has begun for it. It then waits for the peer, or goes on with its own disk. Neither needs an operator.
func TestPromotedWithoutADiskAndCutOffAtOnce(t *testing.T) {
	for _, attachesAlone := range []bool{false, true} {
		t.Run(fmt.Sprint("attaches alone ", attachesAlone), func(t *testing.T) {
			s := syncedPair(t, 124, func(*PairConfig) {})
			run(t, s.World, func() {
				a := s.A.vols[0]
				s.Do(s.A, replication.CmdSecondary, false)
				s.await(a.Detach(false))
				s.B.vols[0].disk.stuck = s.now + Second // The peer tells the generation only when it is stored.
				s.Do(s.A, replication.CmdPrimary, false)
				a.Submit(replication.OpWrite, 0, 8, false, nil)
				s.Run(Second / 10)
				s.Link.Cut()
				s.Wait(60*Second, "the peer is missed", func() bool { return a.Repl() == state.Off })
				s.Run(Second)
				if !attachesAlone {
					s.Link.Heal()
					s.Wait(60*Second, "the peer is back", func() bool { return a.Repl() == state.Established })
				}
				s.await(a.Attach(s.diskConf(a)))
				s.writeStable(a)
				s.Link.Heal()
				s.Wait(60*Second, "in sync", s.InSync)
				s.Run(Second)
				s.CheckSettled()
			})
		})
	}
}

// A Primary keeps writes of two volumes in one epoch for a lost peer. The peer comes back with only one of its disks.
func TestResendOfOneVolumeAmongTwo(t *testing.T) {
	s := syncedPair(t, 124, func(c *PairConfig) { c.Volumes, c.Res.OnNoData = 2, replication.OnDSuspendIO })
	run(t, s.World, func() {
		s.await(s.A.vols[0].Detach(false))
		s.writeStable(s.A.vols[1]) // The next write to this volume does not wait for the activity log.
		s.Run(Second)
		s.Link.Cut()
		first, second := s.A.vols[0].Submit(replication.OpWrite, 0, 8, false, nil), s.A.vols[1].Submit(replication.OpWrite, 0, 8, false, nil)
		s.Wait(60*Second, "both nodes miss each other", func() bool { return s.allRepl(state.Off) })
		s.await(s.B.vols[0].Detach(true))
		s.Link.Heal()
		s.Wait(60*Second, "the peer is back", func() bool { return s.allRepl(state.Established) })
		s.Run(Second)
		s.await(s.B.vols[0].Attach(s.diskConf(s.B.vols[0])))
		s.Wait(60*Second, "both writes end", func() bool { return first.Done && second.Done })
		if first.Errno != 0 || second.Errno != 0 {
			s.failf("the writes end with the errors %d and %d", first.Errno, second.Errno)
		}
	})
}

// The target ends a resync, and the link is cut before the source hears of that. The source writes on in the
// generation that both have now, and then loses its disk. It must not go on with the target's data, and neither
// must an engine that takes its place.
func TestSourceMissesTheEndOfAResyncAndLosesItsDisk(t *testing.T) {
	for _, level := range []uint32{101, 118, 124} {
		for _, newEngine := range []bool{false, true} {
			t.Run(fmt.Sprintf("level %d, new engine %v", level, newEngine), func(t *testing.T) {
				s := syncedPair(t, level, func(*PairConfig) {})
				run(t, s.World, func() { s.missEndOfResyncAndLoseDisk(newEngine) })
			})
		}
	}
}

func (s *Story) missEndOfResyncAndLoseDisk(newEngine bool) {
	a, b := s.A.vols[0], s.B.vols[0]
	s.await(b.Detach(false))
	s.writeStable(a)
	b.Attach(s.diskConf(b))
	s.Wait(60*Second, "the resync begins", func() bool { return b.Disk() == state.Inconsistent })
	s.Wait(60*Second, "the target has all blocks", func() bool { return b.Disk() == state.UpToDate })
	s.Link.Cut()
	s.Wait(60*Second, "both nodes miss each other", func() bool { return s.allRepl(state.Off) })
	s.writeStable(a)
	s.await(a.Detach(true))
	if newEngine {
		s.A.KillEngine()
		s.A.Start(s.Conf.Res)
		s.Configure(s.A)
		s.resumeExposed()
		s.Connect(s.A)
	}
	s.Link.Heal()
	s.Run(30 * Second)
	if newEngine {
		promotion := s.A.Command(replication.Command{Kind: replication.CmdPrimary})
		s.Wait(60*Second, "the promotion ends", func() bool { return promotion.Done })
		if promotion.OK() {
			s.failf("the new engine is Primary with a disk that lacks an answered write")
		}
		return
	}
	read := a.Submit(replication.OpRead, 0, 8, false, nil)
	s.Wait(Second, "the read ends", func() bool { return read.Done })
	if read.Errno == 0 {
		s.failf("the Primary reads from a disk that lacks an answered write")
	}
}

// The source of a resync answers writes without the target until the resync begins, and tells of
// them on the data stream. A target that loses the connection before it has read that far can't
// know that it has everything, although none of its bits is set.
func TestTargetLosesItsSourceBeforeThatHasBegun(t *testing.T) {
	s := syncedPair(t, 124, func(*PairConfig) {})
	run(t, s.World, func() {
		a, b := s.A.vols[0], s.B.vols[0]
		s.Do(s.A, replication.CmdDisconnect, false)
		s.A.before = &Rand{1} // the source's handler takes some seconds
		s.Connect(s.A)
		s.Connect(s.B)
		s.Wait(60*Second, "B is the target", func() bool { return b.Repl() == state.SyncTarget })
		s.Link.Cut()
		s.writeAt(0)
		if a.Repl() != state.WFBitMapS {
			s.failf("the write was answered in %v, want WFBitMapS", a.Repl())
		}
		s.Run(60 * Second)
		if b.Disk() != state.Inconsistent {
			s.failf("B is %v without a write that was answered while it was connected", b.Disk())
		}
		s.Link.Heal()
		s.Wait(120*Second, "in sync", s.InSync)
		s.Run(Second)
		s.CheckSettled()
	})
}

// The Secondary detaches its disk, and refuses a write. The Primary answers that write and loses its power before it
// has read the new disk state. An operator then promotes the other disk, whose daemon has been restarted. The nodes
// have to report split brain, because a resync would overwrite the only copy of that write.
func TestPrimaryDiesKnowingOnlyOfARefusedWrite(t *testing.T) {
	for _, level := range []uint32{101, 118, 124} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			s := syncedPair(t, level, func(*PairConfig) {})
			run(t, s.World, func() {
				a, b := s.A.vols[0], s.B.vols[0]
				detach := b.Detach(false)
				s.Wait(Second, "the disk leaves", func() bool { return b.Disk() != state.UpToDate })
				s.A.deaf = true
				s.await(detach)
				s.writeStable(a)
				s.A.Kill(true)
				s.A.deaf = false
				s.B.Kill(false)
				s.restart(s.B)
				s.Wait(Second, "the disk is attached", func() bool { return b.Disk() == state.UpToDate })
				s.Do(s.B, replication.CmdPrimary, false)
				s.restart(s.A)
				s.Wait(60*Second, "the nodes meet", func() bool { return s.A.split || s.InSync() })
				if !s.A.split || !a.hasAllAnswered() {
					s.failf("an answered write is given up without a report of split brain")
				}
			})
		})
	}
}

// Under pass_on, the source of a full sync fails a flush, so no good disk is left. The source gives its disk up and
// does not make it Inconsistent. The next attach therefore repairs the pair without force.
func TestSourceFailsAFlushUnderPassOn(t *testing.T) {
	s := syncedPair(t, 124, func(c *PairConfig) { c.Disk.OnIOError = replication.EPPassOn })
	run(t, s.World, func() {
		a, b := s.A.vols[0], s.B.vols[0]
		s.writeStable(a)
		s.await(s.A.Command(replication.Command{Kind: replication.CmdInvalidate, Peer: s.B.ID}))
		s.Wait(Second, "A is the target", func() bool { return a.Repl() == state.SyncTarget })
		s.Do(s.A, replication.CmdPauseSync, false)
		b.disk.FlushErrors = 1
		s.writeAt(0)
		s.Wait(10*Second, "no disk is good", func() bool { return b.Disk() < state.UpToDate })
		s.repair()
		if s.Cover["promoted by force without a good copy"] != 0 {
			s.failf("the repair has used force")
		}
	})
}
