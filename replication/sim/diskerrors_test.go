package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// These tests are about disks of a cluster that fail for a while, and then work again.

// Equal thin pools fill up with the same write. No disk may give its data up for those of another one, because
// none would be left. The cluster has to become whole again without force.
func TestAllDisksFillUpAtOnce(t *testing.T) {
	for _, c := range []struct {
		name    string
		layout  setup
		primary int
	}{{"three disks", clients(), nA}, {"tie-breaker", clients(nC), nA}, {"client", clients(nC), nC}} {
		t.Run(c.name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.promises(replication.PromiseRecord, nA, nB, nC)
				s.primary(c.primary)
				s.write(c.primary, 0, 2)
				for n := range s.Nodes {
					s.vol(n).disk.full = true
				}
				s.cantWrite(c.primary)
				s.are(state.Diskless, nA, nB, nC)
				for n := range s.Nodes {
					s.vol(n).disk.endErrors()
				}
				s.endFaults()
				s.write(c.primary, 2, 1)
			}, majority, c.layout)
		})
	}
}

// A disk that has failed a write keeps the state UpToDate in its meta data. The record must still keep it from
// being used, whether it was the Primary's own disk or not.
func TestFailedDiskIsNotUsedWithoutTheWrite(t *testing.T) {
	for _, failed := range []int{nA, nB} {
		t.Run(fmt.Sprint(failed), func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.promises(replication.PromiseRecord, nA, nB, nC)
				s.primary(nA)
				s.write(nA, 0, 1)
				s.vol(failed).disk.full = true
				s.ends(s.submit(nA, replication.OpWrite, 1), 0)
				for n := range s.Nodes {
					s.kill(n)
				}
				s.vol(failed).disk.endErrors()
				s.start(failed)
				s.start(nC)
				s.await("a connection", func() bool { return s.peer(failed, nC).Repl == state.Established })
				s.refuses(failed, promotion)
				s.refuses(nC, promotion)
			}, majority, clients(nC))
		})
	}
}

// A resize makes all other disks Inconsistent, and the Primary's disk fails before they have their new space. A
// write that this disk has done is answered only afterwards. The disk lacks nothing, so it must be accepted again.
func TestDiskThatFailsInAResizeComesBack(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(Second)
		s.vol(nC).disk.stick(Second)
		write := s.submit(nA, replication.OpWrite, 1)
		s.Run(Second / 100)
		s.Nodes[nA].Command(command{Kind: replication.CmdResize, Size: 2 * allSectors})
		s.Conf.Disk.DiskSize = 2 * allSectors
		s.vol(nA).meta.MetaErrors = 1
		s.ends(write, 0)
		s.are(state.Diskless, nA)
		s.are(state.Inconsistent, nB, nC)
		s.vol(nA).meta.endErrors()
	}, majority, roomy)
}

func passingOn(s *stage) { s.Conf.Disk.OnIOError = replication.EPPassOn }

// A resync that has left blocks out is not repeated by itself, because it would fail over and over. It is
// repeated when one of its two disks has been attached again, or when the operator asks for it.
func TestFailedResyncIsRepeated(t *testing.T) {
	reattach := func(n int) func(*stage) {
		return func(s *stage) {
			s.do(n, command{Kind: replication.CmdDetach, Force: true})
			s.attachAll()
		}
	}
	for name, repair := range map[string]func(*stage){
		"the target is attached": reattach(nB),
		"the source is attached": reattach(nA),
		"invalidate":             func(s *stage) { s.do(nB, command{Kind: replication.CmdInvalidate}) },
		"invalidate-remote":      func(s *stage) { s.do(nA, command{Kind: replication.CmdInvalidatePeer, Peer: nB, KeepBitmap: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.vol(nB).disk.full = true
				s.write(nA, 0, 2)
				s.secondary(nA)
				s.vol(nB).disk.endErrors()
				s.are(state.Inconsistent, nB)
				repair(s)
				s.are(state.UpToDate, nA, nB)
			}, majority, passingOn, clients(nC))
		})
	}
}

// A resync from the Primary fails, and a third node repairs the disk. The old failure must not keep the Primary from
// repairing that disk after its next error.
func TestFailedResyncIsForgottenWhenTheDiskIsGood(t *testing.T) {
	play(t, 3, func(s *stage) {
		disk := s.vol(nB).disk
		s.primary(nA)
		disk.full = true
		s.write(nA, 0, 2)
		s.are(state.Inconsistent, nB)
		disk.endErrors()
		s.secondary(nA)
		s.are(state.UpToDate, nB)

		s.primary(nA)
		disk.full = true
		s.cues["n1 I/O error"] = disk.endErrors
		s.write(nA, 0, 1)
		s.are(state.UpToDate, nB)
	}, majority, passingOn)
}

// A failed read marks its block toward all peers. The disks are equal, so the marks must go although nothing
// else changes in the cluster.
func TestFailedReadLeavesNoMarks(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 3)
		s.Run(Second / 2)
		s.vol(nA).disk.ReadErrors = 1
		s.ends(s.submit(nA, replication.OpRead, 0), 0)
		s.vol(nA).disk.endErrors()
		s.await("the marks are gone", s.InSync)
	}, passingOn)
}

// A Primary's disk fails a write that a peer does. The Primary attaches the disk again, and is demoted before it has
// checked it. The disk must not pass for one that has the data which the Primary had announced.
func TestDiskAttachedDuringADemotionHasItsOwnStamp(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.vol(nA).disk.WriteErrors = 1
		s.hangs(nA)
		s.are(state.Diskless, nA)
		s.vol(nA).disk.endErrors()
		s.link(nA, nB).Cut()
		s.vol(nA).Attach(s.Conf.Disk)
		demoted := s.Nodes[nA].Command(command{Kind: replication.CmdSecondary, Force: true})
		s.Run(Second / 100)
		s.link(nA, nB).Reset() // The demotion has waited for the peer, and ends at once now.
		s.await("the demotion", demoted.OK)
	}, suspending, func(s *stage) { s.Conf.Res.Quorum.Redundancy = replication.QuorumMajority })
}

// A full disk fails a write of zeroes, and a resync by checksums makes it good without writing the block. The write
// is then repeated, because it needs two copies, and fails again. That must not go round without a pause.
func TestResyncThatWritesNothingIsNotRepeatedAtOnce(t *testing.T) {
	for _, full := range []int{nA, nB} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.vol(full).disk.full = true
			clear(s.Cover)
			op := s.submit(nA, replication.OpWriteZeroes, 9)
			s.Run(5 * Second)
			resyncs := s.Cover["handler after-resync-target"]
			s.expect(resyncs > 1 && resyncs <= 6, "%d resyncs in five seconds", resyncs)
			s.vol(full).disk.endErrors()
			s.ends(op, 0)
		}, suspending, passingOn, clients(nC), func(s *stage) {
			s.Conf.Res.Quorum.Redundancy, s.Conf.Net.CsumsAlg = replication.QuorumMajority, "sha1"
		})
	}
}

// A read of a resync waits for a write to its block, and the source's disk fails that write. The target must not
// become UpToDate with the old data that the read would find. The write has one sector, because a whole block would
// clear its own bit, and the target would not ask for it.
func TestResyncReadWaitsForAWriteThatFails(t *testing.T) {
	unthrottled := func(s *stage) { s.Conf.PeerDev.CMinRate = 0 }
	for quorum, setup := range map[string]func(*stage){"majority": majority, "off": func(*stage) {}} {
		t.Run("quorum "+quorum, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.behind(200)
				s.primary(nA)
				s.heal(nC, nA)
				s.write(nA, 300, 1)
				s.syncs(nA, nC)
				disk := s.vol(nA).disk
				disk.full = true
				disk.stick(5 * Second)
				write := s.vol(nA).Submit(replication.OpWrite, 199*unit.SectorsPerBit, 1, false, nil)
				s.Run(Second / 100)
				disk.stuck = 0 // Only that write is slow, and only that write fails.
				s.Run(4500e6)
				s.expect(s.peer(nA, nC).Unacked > 0, "no read of the resync waits")
				s.until("n0 I/O error", disk.endErrors)
				s.ends(write, 0)
				s.Run(10 * Second)
				s.secondary(nA)
			}, passingOn, setup, slowly, unthrottled)
		})
	}
}

// Under pass_on the last good disk becomes Inconsistent when it fails a write that a resync target has done. The third
// disk is Outdated. The repair of docs/trouble.md has to bring the cluster back with all answered writes.
func TestForceRepairsTheLastDiskUnderPassOn(t *testing.T) {
	for name, record := range map[string]setup{"record": func(*stage) {}, "no record": async} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.do(nC, command{Kind: replication.CmdInvalidate})
				s.syncs(nA, nC)
				s.leave(nA, nB)
				s.write(nA, 0, 2)
				s.vol(nA).disk.WriteErrors = 1
				s.submit(nA, replication.OpWrite, 0)
				s.are(state.Inconsistent, nA)
				s.vol(nA).disk.endErrors()
				s.connectAll(nil)
				s.Run(15 * Second)
				s.do(nA, command{Kind: replication.CmdSecondary, Force: true})
				s.refuses(nA, promotion)
				s.do(nA, command{Kind: replication.CmdPrimary, Force: true})
				s.are(state.UpToDate, nA, nB, nC)
			}, suspending, slowly, passingOn, record, func(s *stage) { s.Conf.PeerDev.ResyncWithoutReplication = false })
		})
	}
}

func TestRunWithADiskErrorDuringADisconnect(t *testing.T) {
	if l := RunCluster(Options{Seed: 93677005, Skewed: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
