package e2e

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestChecksumsLastAndFollowAResize(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true, Checksums: true})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", r0)
	write(t, a, mib, 2)
	seal := sealOf(t, a)
	a.Run("urbdadm", "down", r0)
	a.Run("urbdadm", "up", r0)
	c.InSync()
	a.Run("urbdadm", "primary", r0)
	corruption(t, a, mib)
	expect(t, a, mib, 2)
	write(t, a, mib, 2)
	change(t, a, "resize", r0)
	if now := sealOf(t, a); now != seal || !seal.IsActive() {
		t.Fatalf("the seal %x has become %x by an attach and a resize that changes nothing", seal, now)
	}

	was := a.Figures(0).Size
	c.Each(func(n *native.Node) { n.Disk(0).Grow(24, 0) })
	change(t, a, "resize", r0)
	c.InSync()
	if size := a.Figures(0).Size; size <= was || uint64(size)<<10 >= metaOf(t, a).Layout.MaxData.Bytes() {
		t.Fatalf("the volume has gone from %d to %d KiB", was, size)
	}
	expectChecked(t, a, 20*mib)
	write(t, a, 20*mib, 1)

	// The same disk as before, beside a volume that needs all of it.
	whole := metaOf(t, a).Layout.MaxData
	change(t, a, "resize", r0, "--size="+sectors(whole))
	c.InSync()
	if size := a.Figures(0).Size; uint64(size)<<10 != whole.Bytes() || sealOf(t, a) != md.ChecksumsWanted || sealOf(t, b) != md.ChecksumsWanted {
		t.Fatalf("resize --size has given %d of %d KiB, with the seals %x and %x", size, whole/2, sealOf(t, a), sealOf(t, b))
	}
	b.Run("urbdadm", "down", r0)
	b.Run("urbdadm", "create-md", "--force", "--checksums", r0)
	b.Run("urbdadm", "up", r0)
	c.InSync()
	if seal := sealOf(t, b); seal != md.ChecksumsWanted {
		t.Fatalf("the replaced disk has the seal %x", seal)
	}

	// Both have their checksums back when they have grown, also beside a larger activity log.
	c.Each(func(n *native.Node) { n.Disk(0).Grow(25, 0) })
	change(t, a, "resize", r0, "--size="+sectors(whole))
	seal = sealOf(t, a)
	change(t, a, "resize", r0, "--size="+sectors(whole), "--al-stripes=2", "--al-stripe-size-kB=32")
	lab.Eventually(t, timeout, "new seals", func() error {
		if now := sealOf(t, a); now == seal || !now.IsActive() || !sealOf(t, b).IsActive() {
			return fmt.Errorf("the seals are %x and %x", now, sealOf(t, b))
		}
		return nil
	})
	expectChecked(t, a, 21*mib)
}
