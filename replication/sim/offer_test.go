package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// The target has an older version of one block that the source cannot read, which must not count. It has another such
// block as the source had it.
func TestResyncTakesOnlyTheCopyThatFitsTheSourcesChecksum(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 40)
		s.kill(nB)
		s.write(nA, 30, 1)
		s.spoil(nA, 30)
		s.start(nB)
		s.Run(30 * Second)
		s.expect(s.peer(nB, nA).OutOfSync == unit.SectorsPerBit && s.vol(nB).Disk() == state.Inconsistent, "the old version has counted")
		s.write(nA, 30, 1)
		s.are(state.UpToDate, nA, nB)

		s.spoil(nA, 21)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.await("a resync", func() bool { return s.vol(nB).Disk() == state.Inconsistent })
		s.are(state.UpToDate, nA, nB)
	}, majority, clients(nC), allKeepSums)
}
