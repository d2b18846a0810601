package e2e

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

func corruptBlock(n *native.Node, at int64) {
	n.Shell(fmt.Sprintf("dd if=/dev/urandom of=/dev/sdb bs=4k seek=%d count=1 oflag=direct,sync status=none", at/4096))
}

func expectBlock(t *testing.T, n *native.Node, at int64, want []byte) {
	t.Helper()
	client, err := native.Dial(n.Socket(1))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	got := make([]byte, len(want))
	if err := client.Do(native.Read, 0, at, got); err != nil {
		t.Fatal(err)
	}
	expectEqual(t, "the corrupt block", got, want)
}

// Nobody has read the corrupt blocks when the disk with the only good copy goes.
func TestApply_RepairsFromTheDiskThatGoes(t *testing.T) {
	w := newWorkshop(t, "alpha:/dev/sdb beta:/dev/sdb gamma:/dev/sdb", "alpha", "beta", "gamma")
	alpha, beta := w.Nodes[0], w.Nodes[1]
	data := noise(1, 4096)
	write(t, alpha, 1, 2*mib, data)
	corruptBlock(alpha, 2*mib)
	corruptBlock(beta, 2*mib)
	expectOrder(t, w.apply(alpha, threeNodes), "First a scrub reads all copies", "Comparing all copies while gamma")
	expectBlock(t, alpha, 2*mib, data)

	corruptBlock(alpha, 2*mib)
	w.apply(alpha, "alpha:/dev/sdb beta:/dev/sdc gamma:none")
	expectBlock(t, alpha, 2*mib, data)
}

// Without a Primary nothing is repaired. The corrupt disk itself may go, and so may a dead one.
func TestApply_KeepsTheLastGoodCopy(t *testing.T) {
	w := newWorkshop(t, "alpha:/dev/sdb beta:/dev/sdb", "alpha", "beta")
	alpha, beta := w.Nodes[0], w.Nodes[1]
	data := noise(1, 4096)
	write(t, alpha, 1, 2*mib, data)
	w.await(alpha, "the demotion", "urbdadm secondary demo")
	corruptBlock(alpha, 2*mib)
	said := alpha.Fails(command("apply demo --yes alpha:/dev/sdb beta:/dev/sdc")...).Stderr
	expectText(t, said, "the disk of beta may have the last good copy", "alpha has no good copy of the block at offset 2097152", "urbdadm primary demo")

	w.apply(alpha, "alpha:/dev/sdc beta:/dev/sdb")
	alpha.Run("urbdadm", "primary", "demo")
	beta.Run("urbdadm", "detach", "demo")
	w.apply(alpha, "alpha:/dev/sdc beta:/dev/sdc")
	expectBlock(t, alpha, 2*mib, data)
}

// No checksum decides here, so an administrator has to.
func TestApply_RefusesWhileCopiesDiffer(t *testing.T) {
	w := newWorkshop(t, "--no-checksums alpha:/dev/sdb beta:/dev/sdb gamma:/dev/sdb", "alpha", "beta", "gamma")
	alpha := w.Nodes[0]
	data := noise(1, 4096)
	write(t, alpha, 1, 2*mib, data)
	corruptBlock(alpha, 2*mib)
	expectText(t, alpha.Fails(command("apply demo --yes "+threeNodes)...).Stderr, "the copy of alpha is outvoted at offset 2097152", "--repair")
	alpha.Run("urbdadm", "scrub", "demo", "--repair")
	w.apply(alpha, threeNodes)

	corruptBlock(alpha, 2*mib)
	const replaced = "alpha:/dev/sdb beta:/dev/sdc gamma:none"
	expectText(t, alpha.Fails(command("apply demo --yes "+replaced)...).Stderr, "nothing says which is right", "--keep NODE")
	alpha.Run("urbdadm", "scrub", "demo", "--keep", "beta")
	w.apply(alpha, replaced)
	expectBlock(t, alpha, 2*mib, data)
}
