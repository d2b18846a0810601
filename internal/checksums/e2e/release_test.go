package e2e

import (
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// A disk with checksums goes to 0.4, is written there, and comes back. 0.4 has left the checksums as they were.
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

	b.Run("urbdadm", "down", r0) // It would refuse 0.4, and must not hide a false alarm.
	reboot(a, filepath.Join(released, "urbd"))
	a.Run("urbdadm", "primary", r0)
	write(t, a, mib, 3)
	reboot(a, "")
	a.Run("urbdadm", "primary", "--force", r0)
	expect(t, a, mib, 3)
	if now := sealOf(t, a); !now.IsActive() || now == seal {
		t.Fatalf("the seal %x has become %x", seal, now)
	}
	b.Run("urbdadm", "up", r0)
	c.InSync()
	expectChecked(t, a, 2*mib)
	write(t, a, 2*mib, 1)
	if now := a.Figures(0).Size; now != size {
		t.Fatalf("the volume has gone from %d to %d KiB", size, now)
	}
}

// The disks go to 0.5, which uses room that this release has not offered, and come back with a volume that has shrunk again.
func TestGrowthUnder05(t *testing.T) {
	released := native.Release(t, gotool.Release05)
	c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true, Checksums: true})
	a, b := c.Nodes[0], c.Nodes[1]
	reboot := func(program, adm string) {
		c.Each(func(n *native.Node) {
			n.Run("urbdadm", "down", r0)
			n.Program = program
			n.Restart()
		})
		c.Each(func(n *native.Node) { n.Run(adm, "up", r0) })
		c.InSync()
	}
	old := filepath.Join(released, "urbdadm")
	resize := func(options ...string) {
		lab.Eventually(t, timeout, "the resize", func() error {
			_, err := b.Try(append([]string{old, "resize", r0}, options...)...)
			return err
		})
	}
	before := metaOf(t, a).Super
	reboot(filepath.Join(released, "urbd"), old)
	if now := metaOf(t, a).Super; before.RoomLimit == 0 || now.RoomLimit != 0 || now.ChecksumEpoch != before.ChecksumEpoch {
		t.Fatalf("0.5 has made the limit %d of %d, and the seal %x of %x", now.RoomLimit, before.RoomLimit, now.ChecksumEpoch, before.ChecksumEpoch)
	}

	c.Each(func(n *native.Node) { n.Disk(0).Grow(24, 'Z') })
	b.Run("urbdadm", "primary", r0)
	resize()
	c.InSync()
	lab.SameData(t, a.Disk(0), b.Disk(0), b.Figures(0).Size<<10)
	write(t, b, 20*mib, 2)
	b.Run("urbdadm", "secondary", r0)
	resize("--size=14M", "--yes")

	reboot("", "urbdadm")
	change(t, a, "primary", r0)
	change(t, a, "resize", r0)
	c.InSync()
	expect(t, a, 20*mib, 2)
}
