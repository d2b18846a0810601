package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In these stories nobody has replaced the Primary, so it has to go on without an operator.

// The daemon dies when B has stored the next generation, and the Primary's own disk has not.
func TestPrimaryResumesBehindItsFollower(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.kill(nC)
		s.await("the loss of a disk", func() bool { return s.peer(nA, nC).Disk != state.UpToDate })
		s.Run(Second)
		s.vol(nA).disk.stick(600 * Second)
		write := s.submit(nA, replication.OpWrite, 0)
		s.until("n1 uuid", func() {})
		s.Run(100e6)
		s.vol(nA).disk.endFaults()
		s.replaceEngine(s.Nodes[nA])
		s.Wait(30*Second, "an answer", func() bool { s.resumeAll(); return write.Done })
		s.ends(write, 0)
	}, suspending)
}

// The Primary begins a generation without its disk, gets that disk back, and loses its peers.
func TestPrimaryWithoutQuorumMeetsItsOwnNextGeneration(t *testing.T) {
	if l := RunCluster(Options{Seed: 71020944, Skewed: true, Stalls: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// The Primary's only good disk fails just when it has stored the next generation, and is then attached again.
func TestPrimaryAttachesItsDiskOfTheNextGeneration(t *testing.T) {
	if l := RunCluster(Options{Seed: 71023048, Skewed: true, Stalls: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// One of two Primaries begins a generation and dies. The other has missed that, and then gets a new daemon.
func TestPrimaryResumesBehindItsLostPartner(t *testing.T) {
	for _, lost := range []int{nA, nB} {
		t.Run(fmt.Sprint("node ", lost), func(t *testing.T) {
			survivor := nA + nB - lost
			play(t, 5, func(s *stage) {
				s.primary(nA)
				s.primary(nB)
				s.write(lost, 0, 1)
				s.kill(nE)
				s.Run(30 * Second)
				s.submit(lost, replication.OpWrite, 1)
				s.until(fmt.Sprintf("n%d uuid", lost), func() { s.isolate(s.Nodes[survivor]) })
				s.Run(100e6)
				s.kill(lost)
				s.Run(30 * Second)
				s.replaceEngine(s.Nodes[survivor])
				s.healAll()
				s.await("the survivor resumes", func() bool { s.resumeAll(); return s.Nodes[survivor].open() })
				s.write(survivor, 3, 1)
			}, suspending, func(s *stage) { s.Conf.Net.TwoPrimaries = true })
		})
	}
}

// Both Primaries are suspended when they meet. The later one gets its quorum back from the earlier one.
func TestOnlyTheReplacedPrimaryGivesWay(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.isolate(s.Nodes[nA])
		s.hangs(nA)
		s.primary(nB)
		s.write(nB, 1, 2)
		s.kill(nC)
		write := s.hangs(nB)
		s.cues["n1 outrun"] = func() { s.failf("the Primary that the record names gives way") }
		s.healAll()
		s.until("n0 outrun", func() {})
		s.Run(5 * Second)
		s.do(nA, deposing)
		s.ends(write, 0)
		delete(s.cues, "n1 outrun")
	}, suspending, forceSecondary)
}

// A replaced Primary meets an Inconsistent disk of a newer generation, whose states arrive late.
func TestRunWithAnInconsistentDiskAheadOfThePrimary(t *testing.T) {
	if l := RunCluster(Options{Seed: 75121204, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Fatal(l.Fail)
	}
}

// The daemon of the new Primary is replaced, and finds no data to resume with. So its node calls itself Secondary, but
// votes as a Primary and keeps the old one from joining. The old Primary has the only attached disk, and must give way.
func TestReplacedPrimaryGivesWayToOneThatResumes(t *testing.T) {
	for _, met := range []int{nB, nC} {
		for _, resumesToo := range []bool{false, true} {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				s.cut(nA, nB, nC)
				s.Run(5 * Second)
				s.primary(nC)
				s.do(nB, command{Kind: replication.CmdDetach, Force: true})
				s.Nodes[nC].KillEngine()
				s.start(nC)
				s.Nodes[nC].Reissue()
				if resumesToo {
					s.Nodes[nA].KillEngine()
					s.start(nA)
					s.Nodes[nA].Reissue()
				}
				s.Run(5 * Second)
				s.refuses(nC, promotion)
				s.link(nA, met).Heal()
				s.until("n0 outrun", func() {})
				s.Try(s.Nodes[nA], deposing)
				s.heal(nA, nB, nC)
				s.are(state.UpToDate, nA)
				s.primary(nC)
				s.write(nC, 1, 1)
			}, suspending, forceSecondary, clients(nC))
		}
	}
}

// A Primary attaches the last disk again, and its daemon dies at some moment of that. The other disk stays away.
func TestPrimaryResumesOnTheDiskThatItHasJustAttached(t *testing.T) {
	for _, lasts := range []int64{0, 1e5, 3e5, 1e6, 3e6, Second} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.kill(nB)
			s.write(nA, 0, 1)
			s.do(nA, command{Kind: replication.CmdDetach, Force: true})
			s.Run(Second)
			s.vol(nA).Attach(s.Conf.Disk)
			s.Run(lasts)
			s.Nodes[nA].KillEngine()
			s.start(nA)
			s.Nodes[nA].Reissue()
			s.Run(10 * Second)
			s.primary(nA)
			s.write(nA, 1, 1)
		}, suspending, clients(nC))
	}
}

// A has been replaced, and stays Primary because its I/O is not suspended. Its handshakes fail one after the other, and
// must leave the other nodes time for their own transactions.
func TestReplacedPrimaryDoesNotHoldUpTheOthers(t *testing.T) {
	const replaced = 6
	play(t, 7, func(s *stage) {
		s.primary(replaced)
		s.isolate(s.Nodes[replaced])
		s.Run(15 * Second)
		s.use(nA, 0, 2)
		for _, l := range s.links {
			l.eager = true
		}
		s.healAll()
		s.Run(5 * Second)
		for _, n := range []int{nB, nC, nD, nA} {
			took := s.takes(func() { s.use(n, 0, 2) })
			s.expect(took < 5*Second, "the switch-over to node %d took %d s", n, took/Second)
		}
		s.do(replaced, demotion)
		took := s.takes(func() { s.are(state.UpToDate, replaced); s.await("the cluster", s.InSync) })
		s.expect(took < 4*Second, "the demoted node was in sync after %d s", took/Second)
	}, majority, forceSecondary)
}

// The disk of one Primary lacks data, and the other Primary is a client. The operator has to end that migration.
func TestResyncWaitsForADemotion(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nC)
		s.do(nA, detaching)
		s.write(nC, 0, 1)
		s.Wait(60*Second, "the attach", s.vol(nA).Attach(s.Conf.Disk).OK)
		s.Run(30 * Second)
		s.expect(s.vol(nA).Disk() != state.UpToDate, "the disk has not waited")
		s.secondary(nA)
		s.are(state.UpToDate, nA, nB)
	}, majority, twoPrimaries, clients(nC))
}
