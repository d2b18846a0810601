package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// These tests are about the moments at which the activity log stops status report for an extent. The
// bits of that extent have to be on the disk by then, whatever was written in the meantime.

const (
	millisecond = Second / 1000
	extent      = unit.Sector(8192)
)

// loggedPair returns a pair in sync whose node A is Primary.
func loggedPair(t *testing.T, alUpdates bool) *Story {
	return syncedPair(t, 124, func(c *PairConfig) { c.Disk.ALExtents, c.Disk.ALUpdates = 7, alUpdates })
}

// writeAt has the Primary write one block, and waits for the answer.
func (s *Story) writeAt(sector unit.Sector) {
	op := s.A.vols[0].Submit(replication.OpWrite, sector, 8, false, nil)
	s.Wait(60*Second, "the write is answered", func() bool { return op.Done })
	if op.Errno != 0 {
		s.failf("the write to sector %d failed with errno %d", sector, op.Errno)
	}
}

// runCovered lets d ns pass, and checks after every event that a crash would hide no difference.
func (s *Story) runCovered(d int64) {
	s.Until(d, func() bool { s.covered(); return false })
}

// detachPrimary takes A's disk away, so that B keeps the activity log for A's writes.
func (s *Story) detachPrimary() {
	s.A.vols[0].Detach(false)
	s.Wait(10*Second, "detached", func() bool { return !s.A.vols[0].attached })
	s.Run(Second)
}

func (s *Story) changeDiskOptions(n *Node, edit func(*replication.DiskConf)) {
	conf := s.Conf.Disk
	edit(&conf)
	n.Command(replication.Command{Kind: replication.CmdDiskOpts, Disk: &conf})
}

// A Secondary gets another al-extents while a diskless Primary writes. The write comes after the
// bitmap was written for the change, and its extent is in the old log only.
func TestLogChange_PeerWritesMeanwhile(t *testing.T) {
	s := loggedPair(t, true)
	run(t, s.World, func() {
		s.detachPrimary()
		s.writeAt(0)
		s.Run(Second)
		disk := s.B.vols[0].disk
		disk.Min, disk.Max = 10*millisecond, 10*millisecond
		s.changeDiskOptions(s.B, func(c *replication.DiskConf) { c.ALExtents = 9 })
		s.Run(millisecond)
		s.writeAt(64)
		s.Run(Second)
		s.writeAt(extent) // the first transaction of the new log
		s.runCovered(Second)
		if slots := s.leftOf(s.B.vols[0]).super.ALExtents; slots != 9 {
			s.failf("the log has %d slots, want 9", slots)
		}
	})
}

// The bits of what was written without the log are in memory only when the log is switched on.
func TestLogChange_SwitchedOn(t *testing.T) {
	for _, diskless := range []bool{false, true} {
		t.Run(fmt.Sprint("diskless=", diskless), func(t *testing.T) {
			s := loggedPair(t, false)
			run(t, s.World, func() {
				logger := s.separate(diskless)
				s.writeAt(0)
				s.changeDiskOptions(logger, func(c *replication.DiskConf) { c.ALUpdates = true })
				s.A.vols[0].Submit(replication.OpWrite, extent, 8, false, nil)
				s.runCovered(Second)
				if s.leftOf(logger.vols[0]).cover.has(int(unit.BitOf(3 * extent))) {
					s.failf("a crash would still lead to a full resync")
				}
			})
		})
	}
}

// No write goes past the log before the superblock says that the log is switched off.
func TestLogChange_SwitchedOff(t *testing.T) {
	for _, diskless := range []bool{false, true} {
		t.Run(fmt.Sprint("diskless=", diskless), func(t *testing.T) {
			s := loggedPair(t, true)
			run(t, s.World, func() {
				logger := s.separate(diskless)
				disk := logger.vols[0].disk
				disk.Min, disk.Max = 10*millisecond, 10*millisecond
				s.changeDiskOptions(logger, func(c *replication.DiskConf) { c.ALUpdates = false })
				s.Run(millisecond)
				disk.Min, disk.Max = 50e3, 50e3 // the write overtakes the meta data
				op := s.A.vols[0].Submit(replication.OpWrite, extent, 8, false, nil)
				s.runCovered(Second)
				if !op.Done || !s.leftOf(logger.vols[0]).cover.has(int(unit.BitOf(3*extent))) {
					s.failf("the write is not answered, or the log is still switched on")
				}
			})
		})
	}
}

// separate lets A's writes reach one disk only, and returns the node that has this disk.
func (s *Story) separate(diskless bool) *Node {
	if diskless {
		s.detachPrimary()
		return s.B
	}
	s.Do(s.A, replication.CmdDisconnect, false)
	s.Run(Second)
	return s.A
}

// A Secondary loses its diskless Primary and writes the bitmap, in order to forget the log. The
// Primary returns, writes and leaves again before that bitmap has reached the disk.
func TestLogChange_PrimaryReturnsWhileTheBitmapIsWritten(t *testing.T) {
	s := loggedPair(t, true)
	run(t, s.World, func() {
		s.detachPrimary()
		s.writeAt(0)
		s.Run(Second)
		a, disk := s.A.vols[0], s.B.vols[0].disk
		disk.stick(60 * Second)
		s.Link.Reset()
		s.Wait(10*Second, "the bitmap is being written", func() bool { return len(disk.flying) > 0 })
		disk.endFaults() // only that write is slow
		s.Wait(30*Second, "connected again", func() bool { return s.allRepl(state.Established) })
		s.writeAt(64)
		s.Run(Second)
		s.Link.Cut()
		s.Wait(30*Second, "the Primary is lost", func() bool { return a.other().Repl() == state.Off })
		s.runCovered(60 * Second)
	})
}

// Under al-updates no the bits of a Primary are lost with its disk, as in a crash.
func TestLogOff_PrimaryLosesItsOnlyDisk(t *testing.T) {
	s := loggedPair(t, false)
	run(t, s.World, func() {
		a := s.A.vols[0]
		s.A.Command(replication.Command{Kind: replication.CmdResOpts, Res: &replication.ResOpts{OnNoData: replication.OnDSuspendIO}})
		s.separate(false)
		s.writeAt(0)
		a.disk.WriteErrors = 1
		a.Submit(replication.OpWrite, extent, 8, false, nil)
		s.Wait(10*Second, "the disk has failed", func() bool { return !a.attached })
		a.disk.endFaults()
		a.Attach(s.Conf.Disk)
		s.Run(Second)
		s.Connect(s.A)
		s.Wait(60*Second, "resync", s.InSync)
		s.Run(Second)
		s.CheckSettled()
	})
}

// Under al-updates no a crashed Primary may attach its disk before the peer is configured.
func TestLogOff_AttachBeforeThePeerIsConfigured(t *testing.T) {
	s := loggedPair(t, false)
	run(t, s.World, func() {
		s.separate(false)
		s.writeAt(0)
		s.A.Kill(false)
		s.A.Start(s.Conf.Res)
		s.A.Command(replication.Command{Kind: replication.CmdNewVolume})
		s.AttachAll(s.A)
		s.Run(Second)
		s.Configure(s.A)
		s.Connect(s.A)
		s.Wait(60*Second, "resync", s.InSync)
		s.Run(Second)
		s.CheckSettled()
	})
}

// In a cluster a Secondary has all writes in its log. The change does not wait for a pause in them.
func TestLogChange_SecondaryOfABusyCluster(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		b := s.vol(nB)
		stop := false
		var again func(*operation)
		again = func(op *operation) {
			s.expect(op.Errno == 0, "a write failed with errno %d", op.Errno)
			if !stop {
				s.after(millisecond, func() { s.vol(nA).Submit(replication.OpWrite, 0, 8, false, again) })
			}
		}
		again(&operation{})
		s.Run(20 * millisecond)
		conf := s.Conf.Disk
		conf.ALExtents = 11
		s.do(nB, command{Kind: replication.CmdDiskOpts, Disk: &conf})
		s.Run(500 * millisecond)
		slots := (&Story{Pair: &Pair{World: s.World, A: s.Nodes[nA], B: b.n}}).leftOf(b).super.ALExtents
		stop = true
		s.expect(slots == 11, "the log has %d slots, want 11", slots)
	})
}
