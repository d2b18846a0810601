package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// congestible lets a few writes at once congest a connection.
func congestible(s *stage) {
	async(s)
	s.Conf.Net.OnCongestion, s.Conf.Net.CongFill = replication.OCPullAhead, 16
	s.Conf.Sectors = 32 * unit.SectorsPerBit
}

// The resync that follows Ahead has no exchange of bitmaps. Its target copies the blocks that P_OUT_OF_SYNC has named,
// so it must keep those bits even if it is still busy with a verify. The Primary pulls ahead after each event of a
// short verify in turn, and play compares the disks afterwards.
//
//urbd:long
func TestPrimaryPullsAheadAsAVerifyEnds(t *testing.T) {
	const events = 90
	for name, layout := range map[string]setup{
		"cluster":           majority,
		"pair":              func(*stage) {},
		"pair at level 101": func(s *stage) { s.prepare = func() { s.link(nA, nB).Version = 101 } },
	} {
		t.Run(name, func(t *testing.T) {
			pulledAhead := 0
			for moment := range 2 * events {
				verifier := moment / events
				play(t, 2, func(s *stage) {
					s.primary(nA)
					s.write(nA, 0, 1)
					s.Run(Second)
					s.Nodes[verifier].Command(command{Kind: replication.CmdVerify, Peer: uint8(1 - verifier), Stop: 2 * unit.SectorsPerBit})
					begin := s.Events
					s.Until(Second, func() bool { return int(s.Events-begin) >= moment%events })
					for block := range 8 {
						s.submit(nA, replication.OpWrite, 8+2*block)
					}
					s.Run(3 * Second)
					pulledAhead += s.Cover["repl Established -> Ahead"]
				}, congestible, layout)
			}
			if pulledAhead == 0 {
				t.Error("the Primary has never pulled ahead")
			}
		})
	}
}
