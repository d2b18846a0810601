package node

import (
	"context"
	"os"
	"testing"

	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

// onMetaData opens the meta data of a node whose disk is not attached.
func (n *testNode) onMetaData(do func(*mdfile.File)) {
	disk, err := os.OpenFile(n.file, os.O_RDWR, 0)
	noError(n.t, err)
	defer disk.Close()
	f, err := mdfile.Open(mdfile.Location{Device: disk, Placement: md.Internal, Capacity: testSize})
	noError(n.t, err)
	do(f)
}

// withUsedChecksums gives the disk checksums whose pages are not zero, and a volume that ends before them. It returns
// the sectors of their area.
func (n *testNode) withUsedChecksums() (from, end unit.Sector) {
	n.onMetaData(func(f *mdfile.File) {
		area, _ := mdfile.ChecksumsArea(md.V09, f.Layout, mdfile.Needs{})
		from, end = unit.SectorsOf(area.Start), unit.SectorsOf(area.End)
		f.Super.EffectiveSize = from
		_, err := mdfile.CreateWithChecksums(f.Location, f.Super, 0, true, 5)
		noError(n.t, err)
	})
	return from, end
}

func TestChecksumsThatAreGivenUpLeaveNothing(t *testing.T) {
	ctx := context.Background()
	t.Run("for a peer", func(t *testing.T) {
		a, b := newTestNode(t, 0), newTestNode(t, 1)
		from, end := b.withUsedChecksums()
		pa, pb := tcptest.Addr(t), tcptest.Addr(t)
		a.up(pa, pb)
		must(t, "primary --force", a.Primary(ctx, "r", true))
		must(t, "pause-sync", a.PauseSync(ctx, a.pv())) // No resync may overwrite what is left.
		b.up(pb, pa)
		b.await("the whole size", func(genl.DeviceInfo, genl.ConnectionInfo, genl.PeerDeviceInfo) bool { return b.size() == end })
		expectFilled(from, end, 0, b)
	})
	t.Run("for the option size", func(t *testing.T) {
		n := newTestNode(t, 0)
		from, end := n.withUsedChecksums()
		must(t, "new-resource", n.NewResource(ctx, "r", controltest.NewResourceOpts()))
		must(t, "new-minor", n.NewMinor(ctx, "r", 100, 0, controltest.NewDeviceConf()))
		c := controltest.NewDiskConf()
		c.BackingDev, c.MetaDev, c.MetaDevIdx, c.DiskSize = n.file, n.file, genl.MetaInternal, uint64(end)
		must(t, "attach", n.Attach(ctx, 100, c))
		expectFilled(from, end, 0, n)
	})
}

func TestAttachClearsBitmapUUIDTowardItself(t *testing.T) {
	n := newTestNode(t, 1)
	n.onMetaData(func(f *mdfile.File) {
		f.Super.CurrentUUID, f.Super.Peers[1].BitmapUUID = 0xC0, 0xD0
		noError(t, f.Store())
	})
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	n.down()
	n.onMetaData(func(f *mdfile.File) {
		if own := f.Super.Peers[1]; own.BitmapUUID != 0 {
			t.Errorf("the node's own record is %+v", own)
		}
	})
}
