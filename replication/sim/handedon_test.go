package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// A Primary attaches the disk whose data it has handed on to B, just as C adds its volume again with an older disk.
// The Primary's disk gives way to B alone. C's data must not win, and the record must not end. The two attaches have to
// cross on the wire, so the test tries each delay of the Primary's attach within one round trip.
func TestHandedOnDiskDoesNotGiveWayToAnOlderOne(t *testing.T) {
	for delay := int64(0); delay <= 500e3 && !t.Failed(); delay += 25e3 {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.do(nC, detaching)
			s.do(nC, command{Kind: replication.CmdDelVolume})
			s.write(nA, 1, 1)
			s.do(nA, detaching)
			s.write(nA, 2, 1)

			s.cues["the record has ended"] = func() { s.failf("the record has ended") }
			s.Nodes[nC].Command(command{Kind: replication.CmdNewVolume, Vote: s.vol(nC).vote.data})
			s.vol(nC).Attach(s.Conf.Disk)
			s.after(delay, func() { s.vol(nA).Attach(s.Conf.Disk) })
			s.are(state.UpToDate, nA, nB, nC)
			s.promises(replication.PromiseRecord, nA, nB, nC)
			delete(s.cues, "the record has ended")
			s.write(nA, 3, 1)
		}, suspending)
	}
}
