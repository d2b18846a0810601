package e2e

import (
	"bytes"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// leaveOldData fills the disk /dev/sdb of each node with data of its own.
func leaveOldData(c *native.Cluster) {
	c.Each(func(n *native.Node) {
		n.Shell("dd if=/dev/urandom of=/dev/sdb bs=1M count=32 oflag=direct status=none")
	})
}

func TestInit_ReadsAsZeroes(t *testing.T) {
	c := freshMachines(t, "alpha", "beta", "gamma")
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	leaveOldData(c)
	const line = "demo " + threeNodes + " --overwrite alpha --overwrite beta --yes"

	// The first run fails when the disks are prepared.
	gamma.Kill()
	gamma.Run("mount", "-o", "remount,ro", "/var/log")
	expectText(t, alpha.Fails(initCommand(line)...).Stdout, "Fill /dev/sdb with zeroes.", "beta is up.")
	gamma.Run("mount", "-o", "remount,rw", "/var/log")
	if said := alpha.Run(initCommand(line)...); strings.Contains(said, "first copy") {
		t.Errorf("init asks to wait for a resync:\n%s", said)
	}
	for _, n := range c.Nodes[:2] {
		expectText(t, n.Run("urbdadm", "dstate", "demo"), "UpToDate/UpToDate")
		expectEqual(t, "the disk of "+n.Name, stored(t, n.Disk(0), 31*mib), make([]byte, 31*mib))
	}
	if log := beta.Daemon().Log(); strings.Contains(log, "SyncTarget") {
		t.Errorf("beta has had a resync:\n%s", log)
	}
	expectText(t, alpha.Run("urbdadm", "scrub", "demo"), "All copies are equal")
}

// A disk that was prepared to keep its data is never taken for one of zeroes.
func TestInit_KeepsADiskThatLooksEmpty(t *testing.T) {
	c := freshMachines(t, "alpha", "beta")
	alpha, beta := c.Nodes[0], c.Nodes[1]
	const line = "demo alpha:/dev/sdb beta:/dev/sdb --yes"
	beta.Kill()
	beta.Run("mount", "-o", "remount,ro", "/var/log")
	expectText(t, alpha.Fails(initCommand(line, "--keep-data", "alpha")...).Stdout, "looks empty. What it holds stays")
	beta.Run("mount", "-o", "remount,rw", "/var/log")
	expectText(t, alpha.Fails(initCommand(line)...).Stderr, "without zeroing them", "Nothing was changed")
	expectText(t, alpha.Run(initCommand(line, "--keep-data", "alpha")...), "its disk is copied", "first copy")
}

// The volume grows by apply, by resize, and by itself when its last small disk is replaced.
//
//urbd:short
func TestGrowth_ReadsAsZeroes(t *testing.T) {
	w := newWorkshop(t, threeNodes, "alpha", "beta", "gamma")
	alpha, beta := w.Nodes[0], w.Nodes[1]
	expectNew := func(fromKiB, endMB int, fill byte, disk int) {
		t.Helper()
		for _, n := range w.Nodes[:2] {
			got := stored(t, n.Disk(disk), endMB*mib)[fromKiB<<10:]
			expectEqual(t, "the new space of "+n.Name, got, bytes.Repeat([]byte{fill}, len(got)))
		}
	}
	grow := func(disk, mb int) {
		alpha.Disk(disk).Grow(mb, 'Z')
		beta.Disk(disk).Grow(mb, 'Z')
	}
	resyncs := func() int { return strings.Count(beta.Daemon().Log(), "SyncTarget") }

	before := resyncs()
	grow(0, 40)
	expectText(t, w.apply(beta, threeNodes), "fill the new space with zeroes", "The volume has grown")
	expectNew(31<<10, 39, 0, 0)
	grow(0, 42)
	beta.Run("urbdadm", "resize", "demo")
	expectNew(31<<10, 41, 0, 0)
	if resyncs() != before {
		t.Errorf("beta has had a resync:\n%s", beta.Daemon().Log())
	}

	grow(0, 47)
	expectText(t, w.apply(beta, threeNodes+" --keep-data"), "shows what the disk of alpha holds")
	expectNew(42<<10, 46, 'Z', 0)
	grow(0, 49)
	beta.Shell("urbdadm resize demo --keep-data && urbdadm wait-sync demo")
	expectNew(47<<10, 48, 'Z', 0)

	grow(1, 55)
	expectText(t, w.apply(alpha, "alpha:/dev/sdc beta:/dev/sdc gamma:none --overwrite alpha --overwrite beta"), "to 54.9 MiB", "The volume has grown")
	expectNew(49<<10, 54, 0, 1)
}
