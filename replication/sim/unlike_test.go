package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In these stories the disks of a cluster are not alike.

// Only A, the target of a resync, has a cache. B is the good disk, and needs no flush.
func TestFlushCountsAGoodDiskWithoutACache(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.do(nA, command{Kind: replication.CmdInvalidate})
		s.syncs(nB, nA)
		s.write(nC, 0, 1)
		s.vol(nA).disk.delay = func(op replication.Op) int64 {
			if op == replication.OpFlush {
				return Second / 20
			}
			return 0
		}
		var flush *operation
		for block := range 200 {
			s.submit(nC, replication.OpWrite, block)
			s.Run(Second / 200)
			if block == 5 {
				flush = s.submit(nC, replication.OpFlush, 0)
			}
		}
		s.expect(flush.Done, "the flush waits for a pause of the writes")
	}, clients(nC), slowly, func(s *stage) { s.prepare = func() { s.vol(nA).disk.Volatile, s.vol(nB).disk.Volatile = true, false } })
}

// B's new disk has larger sectors than the device in use. The tie-breaker C repeats that size, but does not need it.
func TestBlockSizeOfAClientIsNoReasonToPart(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.await("the detach", s.vol(nB).Detach(false).OK)
		s.vol(nB).Limits.LogicalBlock = 4096
		s.vol(nB).Attach(s.Conf.Disk)
		s.await("the refusal of B", func() bool { return s.conn(nA, nB).State == state.StandAlone })
		s.Run(Second)
		s.cut(nA, nC)
		s.heal(nA, nC)
		s.write(nA, 0, 1)
		s.secondary(nA)
	}, majority, suspending, clients(nC))
}
