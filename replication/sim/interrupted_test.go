package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In these tests one node of a cluster leaves an exchange that both have begun.

// A new generation reaches the two Secondaries at different moments, so one of them takes the other's disk for
// Outdated and leaves their verify. The other must not wait for the missing answers.
func TestVerifyEndsOnBothSecondaries(t *testing.T) {
	for _, order := range [][2]int{{nB, nC}, {nC, nB}} {
		for delay := range int64(8) {
			play(t, 3, func(s *stage) {
				from, to := order[0], order[1]
				s.Nodes[nA].Command(promotion)
				s.Run(delay * 300e3)
				s.vol(to).disk.stick(5e6)
				s.Nodes[from].Command(command{Kind: replication.CmdVerify, Peer: uint8(to), Stop: replication.VerifyFrom})
				s.Run(30 * Second)
				s.expect(s.peer(from, to).Repl == state.Established, "the verify is stuck in %v", s.peer(from, to).Repl)
			}, majority)
		}
	}
}

// A disk is detached between two packets of an offer. The second must not pass for the beginning of a bitmap.
func TestDetachInTheMiddleOfABitmap(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nC, nA, nB)
		s.write(nA, 0, 2)
		s.secondary(nA)
		s.link(nC, nA).Heal()
		s.cues["n2 <- n0 P_BITMAP"] = func() { s.Nodes[nC].deaf = true } // The second packet has to wait.
		s.Wait(Second, "the first packet", func() bool { return s.Nodes[nC].deaf })
		s.vol(nC).Detach(true)
		s.until("-> Detaching", func() { s.vol(nC).meta.stick(Second) })
		s.Nodes[nC].listen()
		s.are(state.Diskless, nC)
		s.never("ProtocolError")
	}, func(s *stage) { s.Conf.Net.UseRLE = false })
}
