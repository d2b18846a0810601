package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// The Primary loses quorum with a write on its own disk alone. No generation begins, so only its bits know of that
// write. They have to count also after the node has been down.
func TestFailedWriteIsUndoneBesideAKernelAfterDown(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.link(nA, nB).Cut()
		s.ends(s.submit(nA, replication.OpWrite, 7), errIO)
		s.secondary(nA)
		s.await("the detach", s.vol(nA).Detach(false).OK)
		s.kill(nA)
		s.Run(30 * Second)
	}, majority, likeKernel(nB))
}

// A's new daemon meets a node that is marked as a crashed Primary. Both nodes have to choose the same source.
func TestResumingPrimaryAndCrashedKernelAgreeOnTheSource(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 1)
		s.kill(nB)
		s.Run(Second)
		s.do(nA, byForce)
		s.Try(s.Nodes[nA], command{Kind: replication.CmdHandOver})
		s.replaceEngine(s.Nodes[nA])
		s.start(nB)
		s.Run(5 * Second)
		s.expect(s.Cover["repl Off -> WFBitMapS"] <= 1, "both nodes offer a resync")
		s.await("the next daemon is Primary", func() bool { s.resumeAll(); return s.Nodes[nA].open() })
	}, suspending, likeKernel(nB))
}

// The Primary A attaches an old disk, and announces that disk's generation. Its applications still see B's data.
func TestOldDiskOfAKernelPrimaryLeavesTheGoodDiskAlone(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.await("the detach", s.vol(nA).Detach(false).OK)
		s.write(nA, 1, 100)
		s.cut(nA, nB)
		s.heal(nA, nB)
		s.Run(Second)
		s.await("the attach", s.vol(nA).Attach(s.Conf.Disk).OK)
		s.write(nA, 200, 20)
		s.are(state.UpToDate, nA, nB)
	}, majority, slowly, likeKernel(nA))
}
