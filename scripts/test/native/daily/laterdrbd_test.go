package daily

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// A disk with the feature flags of DRBD 9.3.5 is refused while it owes blocks to its peer, and attaches once it is in sync.
func TestDiskOfLaterDRBD(t *testing.T) {
	const features = diskMB<<20 - 4096 + 0x1f
	c := native.New(t, native.Options{DiskMB: diskMB})
	a, b := c.Nodes[0], c.Nodes[1]
	setFeatures := func(octal string) {
		a.Shell(fmt.Sprintf(`printf '\%s' | dd of=%s bs=1 seek=%d conv=fsync status=none`, octal, a.Disk(0).Path, features))
	}
	adm(b, "down r0")
	adm(a, "primary r0")
	client, err := native.Dial(a.Socket(native.Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	if err := client.Do(native.Write, native.FUA, 0, make([]byte, 8192)); err != nil {
		t.Fatal(err)
	}
	client.Close()
	adm(a, "down r0")

	setFeatures("7")
	before := a.Run("cksum", a.Disk(0).Path)
	refused(t, a, "up r0", "8 KiB are marked as out of sync with node-id 1")
	refused(t, a, "up r0", "run 'drbdadm down RESOURCE' on this node, and after that 'urbdadm up RESOURCE'.")
	if a.Run("cksum", a.Disk(0).Path) != before {
		t.Error("a refused attach has written to the disk")
	}

	setFeatures("0") // Without the flags, urbd stands in for the DRBD that completes the resync.
	c.Each(func(n *native.Node) { adm(n, "up r0") })
	c.InSync()
	adm(a, "down r0")
	setFeatures("7")
	adm(a, "up r0")
	c.InSync()
	if received := a.Figures(0).Received; received != 0 {
		t.Errorf("the disk has got a resync of %d KiB", received)
	}
	adm(a, "down r0")
	if left := a.Shell(fmt.Sprintf("od -An -tu1 -j%d -N1 %s", features, a.Disk(0).Path)); strings.TrimSpace(left) != "0" {
		t.Errorf("the features are %s after an attach", left)
	}
}
