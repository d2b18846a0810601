package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// A Primary attaches its old disk just as it meets a node whose disk is newer, but Inconsistent. Applications do not
// use the old disk, so the two must connect, and both get a resync from the third node (rule KeepConnecting).
func TestPrimaryAttachesAsItMeetsAnInconsistentDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.do(nA, detaching)
		s.write(nA, 0, 1)
		s.do(nC, command{Kind: replication.CmdInvalidate})
		s.leave(nC, nA)

		s.Nodes[nB].Pause(400e6) // The attached disk stays Negotiating until this node answers.
		s.vol(nA).Attach(s.Conf.Disk)
		s.heal(nA, nC)
		s.are(state.UpToDate, nA, nC)
	}, slowly)
}
