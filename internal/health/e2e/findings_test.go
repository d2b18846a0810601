package e2e

import (
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The Primary's disk is damaged in an extent of its activity log. No reboot or crash copies the damage or overwrites it,
// and a command of the administrator repairs it.
func TestVerifyFindingOutlastsReboots(t *testing.T) {
	const (
		found  = "A comparison has found that 8 KiB of r0/0 differ on "
		digest = "dd if=$(urbdadm sh-ll-dev r0) bs=4k skip=300 count=2 iflag=direct status=none | sha256sum"
	)
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 16, Net: "verify-alg sha256;", More: majority, LastingVotes: true})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	write(t, a, 0, 1)
	// These blocks lie in the extent of that write, but not below it: the peers may not know yet that all have it.
	a.Shell("dd if=/dev/urandom of=$(urbdadm sh-ll-dev r0) bs=4k seek=300 count=2 oflag=direct")
	versions := map[*native.Node]string{}
	c.Each(func(n *native.Node) { versions[n] = n.Shell(digest) })
	a.Run("urbdadm", "verify", r0+":beta")
	a.Run("urbdadm", "wait-sync", r0)
	says(t, b, "may-stop", 0, found+"alpha", "Both versions outlast a broken link, a reboot or a crash")
	stands := func(after string) {
		t.Helper()
		for _, n := range c.Nodes {
			n.Shell("urbdadm wait-connect r0; urbdadm wait-sync r0")
		}
		says(t, g, "health", 0)
		says(t, a, "health", 1, found+"beta")
		says(t, b, "health", 1, found+"alpha")
		for n, was := range versions {
			if n.Shell(digest) != was {
				t.Fatalf("the blocks on %s were overwritten after %s", n.Name, after)
			}
		}
	}
	for _, n := range []*native.Node{b, g} {
		n.Run("urbdadm", "down", r0)
		says(t, a, "health", 1, found+"beta")
		client := dial(t, a, 0)
		if err := client.Do(native.Write, native.FUA, 0, make([]byte, 4096)); err != nil {
			t.Fatal(err)
		}
		client.Close()
		n.Run("urbdadm", "up", r0)
		stands("the reboot of " + n.Name)
	}
	a.Kill()
	lab.Eventually(t, timeout, "the promotion of beta", func() error { _, err := b.Try("urbdadm", "primary", r0); return err })
	a.Shell("rm -rf /run/urbd/*")
	a.Boot()
	lab.Eventually(t, timeout, "the disk that the dead daemon had", func() error { _, err := a.Try("urbdadm", "adjust", r0); return err })
	stands("the crash of the Primary")

	a.Shell("urbdadm invalidate r0:beta/0 --reset-bitmap=no")
	c.Each(func(n *native.Node) { says(t, n, "health", 0) })
	if a.Shell(digest) != versions[b] {
		t.Error("alpha does not have the chosen version")
	}
}

// Two Secondaries that speak DRBD 8.4's protocol keep both versions too when they connect anew.
func TestVerifyFindingStaysAtLevel101(t *testing.T) {
	t.Setenv("URBD_PAIR_LEVEL", "101")
	c := native.New(t, native.Options{DiskMB: 16, Net: "verify-alg sha256;"})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Daemon().AwaitLog("version=101")
	b.Shell("dd if=/dev/urandom of=$(urbdadm sh-ll-dev r0) bs=4k seek=5 count=2 oflag=direct")
	a.Shell("urbdadm verify r0; urbdadm wait-sync r0; urbdadm disconnect r0; urbdadm connect r0; urbdadm wait-connect r0; urbdadm wait-sync r0")
	says(t, a, "health", 1, "A comparison has found that 8 KiB of r0/0 differ on beta")
	says(t, b, "health", 1, "A comparison has found that 8 KiB of r0/0 differ on alpha")
	a.Run("urbdadm", "invalidate-remote", r0+":beta/0", "--reset-bitmap=no")
	says(t, a, "health", 0)
	lab.SameData(t, a.Disk(0), b.Disk(0), 1<<20)
}
