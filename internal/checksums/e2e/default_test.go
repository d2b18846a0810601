package e2e

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func awaitChecksums(t *testing.T, n *native.Node) {
	t.Helper()
	lab.Eventually(t, timeout, "checksums on "+n.Name, func() error {
		if seal := sealOf(t, n); !seal.IsActive() {
			return fmt.Errorf("the seal is %x", seal)
		}
		return nil
	})
}

// create-md gives checksums to a new disk, keeps them at a repair, and does not deny them to a used disk for long.
//
//urbd:short
func TestCreateMDGivesChecksums(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true, Down: true})
	a, b := c.Nodes[0], c.Nodes[1]
	c.Each(func(n *native.Node) { n.Run("urbdadm", "create-md", "--force", r0) })
	c.Up()
	a.Run("urbdadm", "primary", r0)
	write(t, a, 0, 2)
	expectChecked(t, a, 2*mib)
	for _, before := range []string{"true", "urbdadm create-md --force --no-checksums r0; urbdadm wipe-md --force r0"} {
		b.Shell("urbdadm down r0; " + before + "; urbdadm create-md --force r0; urbdadm up r0")
		c.InSync()
		awaitChecksums(t, b)
	}
}

// The disks are as DRBD or urbd 0.4 has made them, and their volume fills them.
func TestDisksGetChecksumsWhenTheyGrow(t *testing.T) {
	const drbdadm = "/run/drbdadm"
	for _, x := range []struct {
		name, adm, before     string
		isDown, getsChecksums bool
	}{
		{name: "in use", adm: "urbdadm", before: "true", getsChecksums: true},
		{name: "down", adm: "urbdadm", before: "true", isDown: true, getsChecksums: true},
		{name: "removed", adm: "urbdadm", before: "urbdadm checksums r0 --remove --only-here"},
		{name: "as drbdadm", adm: drbdadm, before: "true"},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true, Down: true})
			a := c.Nodes[0]
			c.Each(func(n *native.Node) {
				n.Shell("ln -s $(command -v urbdadm) " + drbdadm + "; " + drbdadm + " -c /etc/urbd.conf create-md --force r0; " + x.adm + " -c /etc/urbd.conf up r0; " + x.before)
			})
			a.Await("connections", (*native.Status).Met)
			a.Run("urbdadm", "new-current-uuid", "--clear-bitmap", r0+"/0")
			c.InSync()
			was := a.Figures(0).Size
			if whole := metaOf(t, a).Layout.MaxData; uint64(was)<<10 != whole.Bytes() {
				t.Fatalf("drbdadm has made a volume of %d KiB, want %d", was, whole/2)
			}
			if x.isDown {
				c.Each(func(n *native.Node) { n.Run("urbdadm", "down", r0) })
			}
			c.Each(func(n *native.Node) { n.Disk(0).Grow(24, 0) })
			if x.isDown {
				c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
				c.InSync()
			}
			lab.Eventually(t, timeout, "the resize", func() error {
				_, err := a.Try(x.adm, "-c", "/etc/urbd.conf", "resize", r0)
				return err
			})
			c.InSync()
			if !x.getsChecksums {
				if size, whole := a.Figures(0).Size, metaOf(t, a).Layout.MaxData; uint64(size)<<10 != whole.Bytes() || sealOf(t, a) == md.ChecksumsWanted {
					t.Fatalf("the volume has %d of %d KiB, beside the seal %x", size, whole/2, sealOf(t, a))
				}
				return
			}
			c.Each(func(n *native.Node) { awaitChecksums(t, n) })
			a.Run("urbdadm", "primary", r0)
			expectChecked(t, a, 20*mib)
		})
	}
}
