package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// B and C are each attached twice after a power cut, before they meet. Their bits are crash-dirty all the same, so the target
// must save the blocks that the resync changes.
func TestCrashDirtyBlocksOutlastASecondAttach(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.powerOffAll()
		for _, n := range []int{nB, nC} {
			s.start(n)
			s.Run(Second)
			s.powerOff(n)
		}
		s.start(nB)
		s.start(nC)
		s.await("a resync", func() bool { return s.peer(nB, nC).Repl.Syncing() })
		s.are(state.UpToDate, nB, nC)
		s.expect(s.Cover[crashDirtyBlockIsOverwritten] > 0, "the target would save no block")
	}, majority, slowly)
}

// Only the crash of B has marked the block, and B forgets that at its second attach. Its copy no longer counts either.
// But nobody vouches for the copy of A, so B must save its own.
func TestUnverifiedBlockIsCrashDirty(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.partsWithOtherLogs()
		s.powerOffAll()
		s.corrupts(nA)
		s.startAll()
		s.until("n0 <- n1 P_RS_", func() { s.cut(nA, nB) })
		s.Do(s.Nodes[nB], command{Kind: replication.CmdDetach, Force: true})
		s.attachAll()
		s.are(state.Inconsistent, nB)
		isNamed := false
		s.received = func(n *Node, k *wire.Packet) {
			if at := unit.Sector(unverified * unit.SectorsPerBit); k.Code == wire.PRSCrashDirty && k.Sector <= at && at < k.Sector+unit.SectorsOf(uint64(k.Size)) {
				isNamed = k.BlockID&(1<<((at-k.Sector).Bytes()/uint64(replication.PieceSize(k.Size)))) != 0
			}
		}
		s.healAll()
		s.isWhole()
		s.expect(s.Cover[corruptionGetsPast] > 0, "the story does not send the corruption")
		s.expect(isNamed, "the target would not save the block")
	}, majority, clients(nC), roomElsewhere, slowly, allKeepSums)
}
