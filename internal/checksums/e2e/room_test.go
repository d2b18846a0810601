package e2e

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestChecksumsLastAndFollowAResize(t *testing.T) {
	c := native.New(t, native.Options{Checksums: true})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", r0)
	write(t, a, mib, 2)
	seal := sealOf(t, a)
	a.Run("urbdadm", "down", r0)
	a.Run("urbdadm", "up", r0)
	c.InSync()
	a.Run("urbdadm", "primary", r0)
	rot(t, a, mib)
	expect(t, a, mib, 2)
	write(t, a, mib, 2)
	a.Run("urbdadm", "resize", r0)
	if now := sealOf(t, a); now != seal || !seal.IsDrawn() {
		t.Fatalf("the seal %x has become %x by an attach and a resize that changes nothing", seal, now)
	}

	was := a.Figures(0).Size
	c.Each(func(n *native.Node) { n.Disk(0).Grow(72, 0) })
	a.Run("urbdadm", "resize", r0)
	c.InSync()
	if size := a.Figures(0).Size; size <= was || uint64(size)<<10 >= metaOf(t, a).Layout.MaxData.Bytes() {
		t.Fatalf("the volume has gone from %d to %d KiB", was, size)
	}
	expectChecked(t, a, 70*mib)
	write(t, a, 70*mib, 1)

	// The same disk as before, beside a volume that needs all of it.
	whole := metaOf(t, a).Layout.MaxData
	a.Run("urbdadm", "resize", r0, "--size="+sectors(whole))
	c.InSync()
	if size := a.Figures(0).Size; uint64(size)<<10 != whole.Bytes() || sealOf(t, a) != md.SealWanted || sealOf(t, b) != md.SealWanted {
		t.Fatalf("resize --size has given %d of %d KiB, with the seals %x and %x", size, whole/2, sealOf(t, a), sealOf(t, b))
	}
	b.Run("urbdadm", "down", r0)
	b.Run("urbdadm", "create-md", "--force", "--checksums", r0)
	b.Run("urbdadm", "up", r0)
	c.InSync()
	if seal := sealOf(t, b); seal != md.SealWanted {
		t.Fatalf("the replaced disk has the seal %x", seal)
	}
}
