package e2e

import (
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// A disk with checksums goes to 0.4, is written there, and comes back. Then new disks meet each other's release.
func TestThrough04(t *testing.T) {
	released := native.Release(t, gotool.Release04)
	c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true, Checksums: true})
	a, b := c.Nodes[0], c.Nodes[1]
	reboot := func(n *native.Node, program string) {
		n.Run("urbdadm", "down", r0)
		n.Program = program
		n.Restart()
		n.Run("urbdadm", "up", r0)
	}
	a.Run("urbdadm", "primary", r0)
	write(t, a, mib, 2)
	size, seal := a.Figures(0).Size, sealOf(t, a)

	reboot(a, filepath.Join(released, "urbd"))
	c.InSync()
	a.Run("urbdadm", "primary", r0)
	write(t, a, mib, 3)
	b.Run("urbdadm", "down", r0) // No peer can hide a false alarm.
	reboot(a, "")
	a.Run("urbdadm", "primary", "--force", r0)
	expect(t, a, mib, 3)
	if now := sealOf(t, a); !now.IsDrawn() || now == seal {
		t.Fatalf("the seal %x has become %x", seal, now)
	}
	b.Run("urbdadm", "up", r0)
	c.InSync()
	expectChecked(t, a, 2*mib)
	write(t, a, 2*mib, 1)
	if now := a.Figures(0).Size; now != size {
		t.Fatalf("the volume has gone from %d to %d KiB", size, now)
	}

	// 0.4 would refuse a smaller disk for good, so a new disk offers it all its room.
	reboot(a, filepath.Join(released, "urbd"))
	c.InSync()
	b.Run("urbdadm", "down", r0)
	b.Run("urbdadm", "create-md", "--force", "--checksums", r0)
	b.Run("urbdadm", "up", r0)
	c.InSync()
	if whole := metaOf(t, b).Layout.MaxData; sealOf(t, b) != md.SealWanted || uint64(b.Figures(0).Size)<<10 != whole.Bytes() {
		t.Fatalf("beside 0.4 the new disk has the seal %x, and %d of %d KiB", sealOf(t, b), b.Figures(0).Size, whole/2)
	}

	// The volume has grown over the label, so this is a disk of 0.4 like any other.
	reboot(a, "")
	c.InSync()
	if meta := metaOf(t, a); meta.Super.Seal != md.NoSeal || meta.Super.EffectiveSize != meta.Layout.MaxData {
		t.Fatalf("a disk of 0.4 has got the seal %x, and %d of %d sectors", meta.Super.Seal, meta.Super.EffectiveSize, meta.Layout.MaxData)
	}
}
