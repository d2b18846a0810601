package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are about the Primary of a pair whose disk dies, so that it cannot store that it is Inconsistent.

// onlyThePeerHas names the ways in which a write comes to be on the peer's disk alone. Each function returns the
// request whose success would vouch for that write.
var onlyThePeerHas = map[string]func(*stage) *operation{
	"write": func(s *stage) *operation {
		d := s.vol(nA).disk
		d.Min, d.Max = Second/10, Second/10 // The peer's ack comes before the error.
		d.WriteErrors, d.MetaErrors = 1, 1
		return s.vol(nA).Submit(replication.OpWrite, 0, 8, true, nil)
	},
	"flush": func(s *stage) *operation {
		s.ends(s.submit(nA, replication.OpWrite, 0), 0)
		s.Run(Second) // The status reports the write as stable, so the flush has nothing to ask of it.
		d := s.vol(nA).disk
		d.forgets, d.FlushErrors, d.MetaErrors = func() {}, 1, 1
		return s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil)
	},
}

// withDyingDisk plays a story for each of those ways. The story calls die, which returns the request.
func withDyingDisk(t *testing.T, story func(s *stage, die func() *operation), setups ...setup) {
	for name, cause := range onlyThePeerHas {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1) // The extent is in the activity log from now on.
				s.ends(s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil), 0)
				story(s, func() *operation { return cause(s) })
				s.vol(nA).disk.endFaults()
			}, append(setups, func(s *stage) { s.Conf.Volatile = true })...)
		})
	}
}

const diskFails = "n0 disk v0 c-1: UpToDate -> Failed"

// The peer never hears of the failure, and the Primary's node goes down. Its disk works again after the reboot, and
// becomes the source. So the request must not have succeeded.
func TestDeadDiskOverwritesNoAnsweredWrite(t *testing.T) {
	withDyingDisk(t, func(s *stage, die func() *operation) {
		s.cues[diskFails] = s.link(nA, nB).Cut
		op := die()
		s.ends(op, errIO)
		s.cacheLost() // No flush has succeeded, so the power cut may take the write.
		s.Nodes[nA].Kill(true)
	})
}

// Under suspend-io the request waits instead, and succeeds when the peer is back.
func TestRequestOfADeadDiskWaitsForTheLostPeer(t *testing.T) {
	withDyingDisk(t, func(s *stage, die func() *operation) {
		s.cues[diskFails] = s.link(nA, nB).Cut
		op := die()
		s.await("the loss of the peer", func() bool { return s.conn(nA, nB).State != state.Connected })
		s.Run(Second)
		s.expect(!op.Done, "the request was answered with errno %d", op.Errno)
		s.link(nA, nB).Heal()
		s.ends(op, 0)
		s.Nodes[nA].Kill(true)
	}, volatileCaches)
}

// The request succeeds when the peer has stored its generation. Both nodes may lose power at that very moment.
func TestRequestOfADeadDiskWaitsForThePeersGeneration(t *testing.T) {
	withDyingDisk(t, func(s *stage, die func() *operation) {
		s.cues[diskFails] = func() { s.vol(nB).disk.stick(Second) }
		before := s.vol(nB).storedGen()
		s.ends(die(), 0)
		s.expect(s.vol(nB).storedGen()|1 != before|1, "the request was answered before the peer had a new generation")
		s.Nodes[nA].Kill(true)
		s.Nodes[nB].Kill(true)
	})
}

// A peer whose I/O is suspended reports too, and a peer that knows of no such report is not waited for.
func TestRequestOfADeadDiskDoesNotHang(t *testing.T) {
	succeeds := func(s *stage, die func() *operation) {
		s.ends(die(), 0)
		s.are(state.Diskless, nA)
	}
	t.Run("suspended peer", func(t *testing.T) {
		withDyingDisk(t, func(s *stage, die func() *operation) {
			s.do(nB, command{Kind: replication.CmdSuspendIO})
			succeeds(s, die)
			s.do(nB, command{Kind: replication.CmdResumeIO})
		})
	})
	t.Run("peer that is not told", func(t *testing.T) { withDyingDisk(t, succeeds, withoutLeftBehind) })
}

// Beside a kernel the request succeeds although the peer never hears of the failure. The manual's advice then
// saves the write: the disk is invalidated before the nodes connect.
func TestDeadDiskIsInvalidatedBesideAPeerThatIsNotTold(t *testing.T) {
	withDyingDisk(t, func(s *stage, die func() *operation) {
		s.cues[diskFails] = s.link(nA, nB).Cut
		s.ends(die(), 0)
		s.Nodes[nA].Kill(true)
		s.vol(nA).disk.endFaults()
		s.start(nA)
		s.are(state.UpToDate, nA)
		s.do(nA, command{Kind: replication.CmdInvalidate})
	}, withoutLeftBehind)
}

func withoutLeftBehind(s *stage) {
	s.prepare = func() { s.link(nA, nB).Release = 0 }
}
