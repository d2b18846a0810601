package node

import (
	"bytes"
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/control/node/bind/bindtest"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

// upTwo configures a resource with two volumes, of which the second waits for the
// first.
func (n *testNode) upTwo(mine, peers netip.AddrPort) {
	n.t.Helper()
	ctx := context.Background()
	o := controltest.NewResourceOpts()
	o.NodeID = n.id
	must(n.t, "new-resource", n.NewResource(ctx, "r", o))
	must(n.t, "new-peer", n.NewPeer(ctx, n.peer(), controltest.NewNetConf()))
	must(n.t, "new-path", n.NewPath(ctx, n.peer(), control.Path{MyAddr: genl.Addr{AddrPort: mine}, PeerAddr: genl.Addr{AddrPort: peers}}))
	for vol, file := range []string{n.file, n.secondDisk()} {
		minor := uint32(100*(vol+1)) + n.id
		must(n.t, "new-minor", n.NewMinor(ctx, "r", minor, uint32(vol), controltest.NewDeviceConf()))
		c := controltest.NewDiskConf()
		c.BackingDev, c.MetaDev, c.MetaDevIdx = file, file, genl.MetaInternal
		if vol == 1 {
			c.ResyncAfter = int32(100 + n.id)
		}
		must(n.t, "attach", n.Attach(ctx, minor, c))
	}
	must(n.t, "connect", n.Connect(ctx, n.peer(), genl.ConnectParms{}))
}

// secondDisk makes another file with fresh meta data, and returns its path.
func (n *testNode) secondDisk() string {
	n.t.Helper()
	second := filepath.Join(n.dir, "second")
	if err := os.WriteFile(second, bytes.Repeat([]byte{byte(0xa0 + n.id)}, testSize), 0o600); err != nil {
		n.t.Fatal(err)
	}
	geometry := md.Shape{MaxPeers: 1, Ring: actlog.Ring{Stripes: 1, StripeBlocks: 8}, BytesPerBit: 4096}
	if err := bindtest.Create(bind.Location{Data: second, Placement: md.Internal}, md.V09, geometry); err != nil {
		n.t.Fatal(err)
	}
	return second
}

// Volume 1 has resync-after volume 0. It is PausedSyncT while volume 0 is being synchronised, and then
// goes on by itself.
func TestResyncAfter(t *testing.T) {
	t.Parallel()
	a, b := newTestNode(t, 0), newTestNode(t, 1)
	pa, pb := tcptest.Addr(t), tcptest.Addr(t)
	a.upTwo(pa, pb)
	b.upTwo(pb, pa)
	ctx := context.Background()
	inSync := func(p genl.PeerDeviceInfo) bool {
		return p == genl.PeerDeviceInfo{ReplState: genl.Established, DiskState: genl.UpToDate}
	}
	for vol := range uint32(2) {
		a.awaitVolume(vol, "connected", func(p genl.PeerDeviceInfo) bool { return p.ReplState == genl.Established })
		b.awaitVolume(vol, "connected", func(p genl.PeerDeviceInfo) bool { return p.ReplState == genl.Established })
		must(t, "new-current-uuid", a.NewCurrentUUID(ctx, 100*(vol+1), genl.NewCUUIDParms{ClearBitmap: true}))
		a.awaitVolume(vol, "in sync", inSync)
		b.awaitVolume(vol, "in sync", inSync)
	}
	b.setResyncRate(1 << 10)
	must(t, "invalidate", b.Invalidate(ctx, 101, genl.InvalidateParms{}))
	b.awaitVolume(1, "dependent", func(p genl.PeerDeviceInfo) bool { return p.SuspDependency == 1 })
	must(t, "invalidate", b.Invalidate(ctx, 201, genl.InvalidateParms{}))
	b.awaitVolume(1, "paused", func(p genl.PeerDeviceInfo) bool { return p.ReplState == genl.PausedSyncT })
	a.awaitVolume(1, "paused", func(p genl.PeerDeviceInfo) bool { return p.ReplState == genl.PausedSyncS })
	b.setResyncRate(1 << 20)
	for vol := range uint32(2) {
		b.awaitVolume(vol, "in sync", inSync)
		a.awaitVolume(vol, "in sync", inSync)
	}
	for _, name := range []string{"disk", "second"} {
		x, err := os.ReadFile(filepath.Join(a.dir, name))
		y, err2 := os.ReadFile(filepath.Join(b.dir, name))
		if err != nil || err2 != nil || !bytes.Equal(x[:testSize-1<<20], y[:testSize-1<<20]) {
			t.Errorf("%s differs: %v, %v", name, err, err2)
		}
	}
}

// awaitVolume is await for one of several volumes.
func (n *testNode) awaitVolume(vol uint32, what string, ok func(genl.PeerDeviceInfo) bool) {
	n.t.Helper()
	var p genl.PeerDeviceInfo
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		for _, d := range n.Snapshot()[0].Connections[0].PeerDevices {
			if d.Volume == vol {
				p = d.Info
			}
		}
		if ok(p) {
			return
		}
	}
	n.t.Fatalf("node %d: volume %d: not %s: %+v", n.id, vol, what, p)
}
