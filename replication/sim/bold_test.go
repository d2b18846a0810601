package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are what bold lives have found, each cut down to a story.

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
