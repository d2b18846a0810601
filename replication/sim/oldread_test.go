package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// In these stories a disk lacks an answered write, and must not serve a read of it. The oracle checks the data.

// The source of a single pass does not tell C of later writes, so a clean bit proves nothing there.
func TestSecondaryReadsDuringASinglePass(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.cut(nC, nA, nB)
		s.kill(nC)
		s.Nodes[nC].servesReaders = true
		s.start(nC)
		s.write(nA, 0, 200)
		s.heal(nC, nB)
		s.syncs(nB, nC)
		s.write(nA, 400, 1)
		s.do(nC, command{Kind: replication.CmdBeginReading})
		s.ends(s.submit(nC, replication.OpRead, 400), 0)
		s.do(nC, command{Kind: replication.CmdEndReading})
	}, slowly)
}

// B has failed a write as the source of a resync, and still counts as UpToDate when that resync has ended on A.
func TestBalancedReadAvoidsAFailedWrite(t *testing.T) {
	const preferRemote = 1
	play(t, 2, func(s *stage) {
		s.delaysEndOfResync(nA)
		s.Run(29 * Second)
		s.vol(nA).disk.delay = func(replication.Op) int64 { return 2 * Second }
		s.failsOneWrite(nA, 0)
		s.vol(nA).disk.delay = nil
		s.stall(s.Nodes[nA], s.Nodes[nB], wire.Control, 5*Second)
		s.Run(3 * Second)
		s.ends(s.submit(nA, replication.OpRead, 0), 0)
		s.Run(5 * Second)
		s.link(nA, nB).Reset() // A pair repairs a failed write only over a new connection.
	}, slowly, volatile, passingOn, longPingTimeout, func(s *stage) { s.Conf.Disk.ReadBalancing = preferRemote })
}
