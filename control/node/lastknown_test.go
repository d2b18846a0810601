package node

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

// attachAgain attaches the disk of n as an administrator does.
func (n *testNode) attachAgain() control.Result {
	c := controltest.NewDiskConf()
	c.BackingDev, c.MetaDev, c.MetaDevIdx = n.file, n.file, genl.MetaInternal
	return n.Attach(context.Background(), 100+n.id, c)
}

// A backing device that has grown while it was detached keeps its meta data. The attach of one that has
// shrunk is refused with the reason.
func TestAttachOfAnotherSize(t *testing.T) {
	n := newTestNode(t, 0)
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	ctx := context.Background()
	must(t, "disconnect", n.Disconnect(ctx, n.peer(), false))
	must(t, "new-current-uuid", n.NewCurrentUUID(ctx, 100, genl.NewCUUIDParms{}))
	before := n.Snapshot()[0].Devices[0].Info.DiskState
	size := n.Snapshot()[0].Devices[0].Stats.Size
	uuid := n.Snapshot()[0].Devices[0].Stats.CurrentUUID
	must(t, "detach", n.Detach(ctx, 100, genl.DetachParms{}))
	if err := os.Truncate(n.file, testSize+4<<20); err != nil {
		t.Fatal(err)
	}
	must(t, "attach, grown", n.attachAgain())
	d := n.Snapshot()[0].Devices[0]
	if d.Info.DiskState != before || d.Stats.CurrentUUID != uuid || uuid == 0 || d.Stats.Size < size {
		t.Errorf("%v %x, %d sectors; before %v %x, %d", d.Info.DiskState, d.Stats.CurrentUUID, d.Stats.Size, before, uuid, size)
	}
	must(t, "detach", n.Detach(ctx, 100, genl.DetachParms{}))
	if err := os.Truncate(n.file, testSize); err != nil {
		t.Fatal(err)
	}
	if r := n.attachAgain(); r.Code != genl.ErrImplicitShrink || !strings.Contains(r.Info[0], "It had 29360128 when") {
		t.Errorf("%+v", r)
	}
}

// If the meta data are of another node-id, the refusal says how to use them.
func TestAttachOfAnotherNode(t *testing.T) {
	n := newTestNode(t, 0)
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	n.down()
	n.id = 1
	ctx, o := context.Background(), controltest.NewResourceOpts()
	o.NodeID = 1
	must(t, "new-resource", n.NewResource(ctx, "r", o))
	must(t, "new-minor", n.NewMinor(ctx, "r", 101, 0, controltest.NewDeviceConf()))
	r := n.attachAgain()
	if r.Code != genl.ErrMDInvalid || !strings.Contains(r.Info[0], "meta-data: 0, config: 1") || !strings.Contains(r.Info[0], "write 'node-id 0;'") {
		t.Errorf("%+v", r)
	}
}

// If the configuration names an empty meta-data device, the refusal points to the internal meta data, and
// those stay usable.
func TestAttachWithInternalMetaData(t *testing.T) {
	n := newTestNode(t, 0)
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	must(t, "detach", n.Detach(context.Background(), 100, genl.DetachParms{}))
	empty := filepath.Join(n.dir, "meta")
	if err := os.WriteFile(empty, make([]byte, 4<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	c := controltest.NewDiskConf()
	c.BackingDev, c.MetaDev, c.MetaDevIdx = n.file, empty, genl.MetaFlexExternal
	r := n.Attach(context.Background(), 100, c)
	if r.Code != genl.ErrMDInvalid || r.Cause != state.CauseUnusableMetaData || !strings.HasPrefix(r.Info[0], "There are meta data") || !strings.Contains(r.Info[0], "write 'meta-disk internal;'") {
		t.Errorf("%+v", r)
	}
	must(t, "attach", n.attachAgain())
}
