package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A client's write reaches only the target of a resync, because the client loses the source at that moment. The client
// then goes on with the source's data. Its word on that write is held up until the resync has nothing else to do.
func TestResyncUndoesAWriteThatOnlyItsTargetGot(t *testing.T) {
	for name, quorum := range map[string]setup{"requests fail": majority, "requests wait": suspending} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nC)
				s.write(nC, 0, 1)
				s.do(nB, command{Kind: replication.CmdInvalidatePeer, Peer: nA})
				s.Wait(60*Second, "most of the resync", func() bool {
					return s.peer(nA, nB).Repl == state.SyncTarget && s.written(nA) > allBlocks/2
				})
				s.do(nA, command{Kind: replication.CmdPauseSync, Peer: nB})
				s.write(nC, 1, 1)
				s.Run(Second)
				s.link(nB, nC).Cut()
				write := s.submit(nC, replication.OpWrite, 0)
				s.Run(2e6)
				s.vol(nA).disk.stick(Second) // The end of the epoch has to wait for this disk.
				s.link(nB, nC).Reset()
				s.link(nB, nC).Heal()
				s.Wait(60*Second, "the loss of the source", func() bool { return s.peer(nC, nB).Disk != state.UpToDate })
				s.Wait(60*Second, "the source's return", func() bool { return s.peer(nC, nB).Disk == state.UpToDate })
				s.stall(s.Nodes[nC], s.Nodes[nA], wire.Control, 1200e6)
				s.do(nA, command{Kind: replication.CmdResumeSync, Peer: nB})
				s.await("equal disks", func() bool { return write.Done && s.InSync() })
			}, quorum, clients(nC), func(s *stage) { s.Conf.Volatile = true })
		})
	}
}

// In these runs a failed write stayed on the target of a resync, and the disks were UpToDate with different data.
func TestRunsWithAFailedWriteOnATarget(t *testing.T) {
	for _, seed := range []uint64{88846600, 88847804} {
		if l := RunCluster(Options{Seed: seed, Skewed: true}); l.Fail != nil {
			t.Errorf("seed %d: %s", seed, l.Fail.What)
		}
	}
}
