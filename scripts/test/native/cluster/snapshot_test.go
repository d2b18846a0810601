package cluster

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// Both disks are rolled back to snapshots of the running nodes, as docs/routine.md describes it.
func TestRollBackToSnapshots(t *testing.T) {
	const before, after, otherExtent = 0x11, 0x22, 4 << 20
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{More: majority})
	disks, dir := []*native.Node{a, b}, t.TempDir()
	image := func(n *native.Node) string { return filepath.Join(dir, n.Name) }
	rollBack := func(stopped ...*native.Node) {
		if err := promoteAndWrite(c, 0, before); err != nil {
			t.Fatal(err)
		}
		a.Run("urbdadm", "suspend-io", r0)
		for _, n := range disks {
			n.Run("dd", "if="+n.Disk(0).Path, "of="+image(n), "bs=1M", "iflag=direct")
		}
		a.Run("urbdadm", "resume-io", r0)
		scribble(t, a.Socket(native.Minor(0, 0)), after, 0, otherExtent)
		a.Run("urbdadm", "secondary", r0)
		for _, n := range stopped {
			n.Run("urbdadm", "down", r0)
		}
		for _, n := range disks {
			n.Run("dd", "if="+image(n), "of="+n.Disk(0).Path, "bs=1M", "oflag=direct", "conv=fsync")
		}
	}

	rollBack(a, b, tieBreaker)
	everywhere(c, "up", r0)
	bothDisksHold(t, c, before)

	// The tie-breaker stays up, and knows that both disks have had more. Each of them meets it alone.
	rollBack(a, b)
	for _, n := range disks {
		n.Run("urbdadm", "up", r0)
		n.Await("an Inconsistent disk", func(s *native.Status) bool { return s.Disks["0"] == "Inconsistent" })
		n.Run("urbdadm", "down", r0)
	}
	everywhere(c, "adjust", r0)
	disksAre(c, 0, "Inconsistent", "Inconsistent", "Diskless")
	if log := a.Daemon().Log(); !strings.Contains(log, "the disk was set back") || !strings.Contains(log, "primary --force") {
		t.Errorf("the log does not explain the Inconsistent disk:\n%s", log)
	}
	a.Fails("urbdadm", "primary", r0)
	a.Run("urbdadm", "primary", "--force", r0)
	bothDisksHold(t, c, before)
}
