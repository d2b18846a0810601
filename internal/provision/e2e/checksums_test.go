package e2e

import (
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// One command on any node gives all disks of a volume in use their checksums. They then guard the data from before too.
func TestChecksumsForAllNodes(t *testing.T) {
	w := &workshop{reader: newReader(t, "alpha", "beta", "gamma")}
	alpha, beta, gamma := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	w.primary = alpha
	w.on("alpha", "urbdadm init demo --no-checksums "+threeNodes+" && urbdadm wait-sync demo")
	w.awaitRecord()
	old := noise(1, 4096)
	write(t, alpha, 1, 20*mib, old)
	w.startLoad(1)

	add := command("checksums demo --add")
	expectText(t, gamma.Fails(add...).Stderr, "demo/0 on alpha", "demo/0 on beta", "Grow it by 1 MiB", "beta is not done")
	alpha.Disk(0).Grow(33, 0xaa)
	beta.Disk(0).Grow(33, 0xaa)
	lab.Eventually(t, time.Minute, "the daemons have agreed on the size", func() error {
		_, err := gamma.Try(add...)
		return err
	})
	for _, n := range []*native.Node{alpha, beta} {
		awaitOutput(t, n, "urbdadm health demo", "keeps checksums, and has lost none")
	}

	alpha.Shell("dd if=/dev/urandom of=/dev/sdb bs=4k seek=5120 count=1 oflag=direct,sync status=none")
	client, err := native.Dial(alpha.Socket(1))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	got := make([]byte, len(old))
	if err := client.Do(native.Read, 0, 20*mib, got); err != nil {
		t.Fatal(err)
	}
	expectEqual(t, "the corrupt block", got, old)
	awaitOutput(t, alpha, "urbdadm checksums demo", "Corrupt blocks that were repaired: 1")

	beta.Run(command("checksums demo --remove")...)
	w.endLoad()
	for _, n := range []*native.Node{alpha, beta} {
		expectText(t, n.Run("urbdadm", "checksums", "demo"), "keeps no checksums")
	}
}
