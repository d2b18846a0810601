package node

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

// Two nodes connect over loopback and skip the initial sync. After a full resync their disks are equal.
func TestPair(t *testing.T) {
	t.Parallel()
	a, b := newTestNode(t, 0), newTestNode(t, 1)
	pa, pb := tcptest.Addr(t), tcptest.Addr(t)
	a.up(pa, pb)
	b.up(pb, pa)
	ctx := context.Background()
	connected := func(d genl.DeviceInfo, c genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
		return c.State == genl.Connected && p.ReplState == genl.Established && d.DiskState == genl.Inconsistent
	}
	a.await("connection", connected)
	b.await("connection", connected)
	must(t, "new-current-uuid", a.NewCurrentUUID(ctx, 100, genl.NewCUUIDParms{ClearBitmap: true}))
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	must(t, "invalidate-remote", a.InvalidatePeer(ctx, a.pv(), genl.InvalPeerParms{}))
	b.await("resync", func(d genl.DeviceInfo, _ genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
		return d.DiskState == genl.Inconsistent || upToDate(d, genl.ConnectionInfo{}, p) && b.data()[0] == 0xa0
	})
	a.await("end of resync", upToDate)
	b.await("end of resync", upToDate)
	if !bytes.Equal(a.data(), b.data()) {
		t.Error("the disks differ after a full resync")
	}
	must(t, "disconnect", a.Disconnect(ctx, a.peer(), false))
	b.await("loss of the peer", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
		return c.State < genl.Connected
	})
	must(t, "detach", b.Detach(ctx, 101, genl.DetachParms{}))
	must(t, "connect", a.Connect(ctx, a.peer(), genl.ConnectParms{}))
	a.await("diskless peer", func(_ genl.DeviceInfo, c genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
		return c.State == genl.Connected && p.DiskState == genl.Diskless
	})
}

// The daemon of a sync target ends in the middle of a resync. The next daemon restores the configuration,
// and the resync finishes.
func TestRestart(t *testing.T) {
	t.Parallel()
	a, b := newTestNode(t, 0), newTestNode(t, 1)
	pa, pb := tcptest.Addr(t), tcptest.Addr(t)
	a.up(pa, pb)
	b.up(pb, pa)
	ctx := context.Background()
	a.await("connection", func(_ genl.DeviceInfo, _ genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
		return p.ReplState == genl.Established
	})
	must(t, "new-current-uuid", a.NewCurrentUUID(ctx, 100, genl.NewCUUIDParms{ClearBitmap: true}))
	b.await("UpToDate", upToDate)
	b.setResyncRate(1 << 10) // Otherwise the resync may be over before the test sees it.
	must(t, "invalidate", b.Invalidate(ctx, 101, genl.InvalidateParms{}))
	b.await("resync", func(_ genl.DeviceInfo, _ genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
		return p.ReplState == genl.SyncTarget
	})
	b.stop()
	b.start()
	if err := b.Recover(ctx); err != nil {
		t.Fatal(err)
	}
	b.setResyncRate(1 << 20)
	a.await("end of resync", upToDate)
	b.await("end of resync", upToDate)
	if !bytes.Equal(a.data(), b.data()) {
		t.Error("the disks differ after the resync")
	}
}

// TestDownDuringResync takes either side down while a full resync runs, and up
// again.
func TestDownDuringResync(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	ctx := context.Background()
	syncing := func(_ genl.DeviceInfo, _ genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
		return p.ReplState.Syncing()
	}
	b.setResyncRate(1 << 10) // Otherwise the resync may be over before the test sees it.
	must(t, "invalidate", b.Invalidate(ctx, 101, genl.InvalidateParms{}))
	b.await("resync", syncing)
	pa, pb := a.find("r").conns[0].paths[0].MyAddr.AddrPort, b.find("r").conns[0].paths[0].MyAddr.AddrPort
	b.down()
	a.await("loss of the peer", disconnected)
	b.up(pb, pa)
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate) // The source finishes a resync before the target does.
	must(t, "secondary", a.Secondary(ctx, "r", false))
	must(t, "invalidate-remote", a.InvalidatePeer(ctx, a.pv(), genl.InvalPeerParms{}))
	a.down()
	a.up(pa, pb)
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	if !bytes.Equal(a.data(), b.data()) {
		t.Error("the disks differ")
	}
}

// TestConnectStorm connects and disconnects, both sides at once.
func TestConnectStorm(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	ctx := context.Background()
	stormed := make(chan struct{})
	go func() {
		defer close(stormed)
		for range 20 {
			b.Disconnect(ctx, b.peer(), false)
			b.Connect(ctx, b.peer(), genl.ConnectParms{})
		}
	}()
	for range 20 {
		a.Disconnect(ctx, a.peer(), false)
		a.Connect(ctx, a.peer(), genl.ConnectParms{})
	}
	<-stormed
	for end := time.Now().Add(timeout); time.Now().Before(end); {
		a.Connect(ctx, a.peer(), genl.ConnectParms{}) // The other side's Disconnect may have come last.
		b.Connect(ctx, b.peer(), genl.ConnectParms{})
		r := a.Snapshot()[0]
		if upToDate(r.Devices[0].Info, r.Connections[0].Info, r.Connections[0].PeerDevices[0].Info) {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
}

// arena is how much address space Go's heap maps at once, which it may do at any time. Fifty resources
// that leak their memory would take many times as much.
const arena = 64 << 20

// Fifty resources go up and down, and leave no goroutine, descriptor or memory behind.
func TestFifty(t *testing.T) {
	n := newTestNode(t, 0)
	ctx := context.Background()
	n.upAndDown(ctx, 50) // The first round lets the threads and the heap grow.
	before := n.usage()
	n.upAndDown(ctx, 50)
	for end := time.Now().Add(timeout); ; time.Sleep(20 * time.Millisecond) {
		now := n.usage()
		if now.goroutines <= before.goroutines && now.fds <= before.fds && now.heap < before.heap+(4<<20) && (cgoBuild || now.mapped < before.mapped+arena+(16<<20)) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("before %+v, after %+v", before, now)
		}
	}
}

type usage struct {
	goroutines, fds int
	heap, mapped    uint64 // These are in bytes.
}

func (n *testNode) usage() (u usage) {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		n.t.Fatal(err)
	}
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		n.t.Fatal(err)
	}
	if _, err := fmt.Sscan(string(statm), &u.mapped); err != nil {
		n.t.Fatal(err)
	}
	u.goroutines, u.fds, u.heap, u.mapped = runtime.NumGoroutine(), len(fds), m.HeapAlloc, u.mapped*4096
	return u
}

// upAndDown makes many resources, each with a volume and a connection that nobody answers, and then
// deletes them.
func (n *testNode) upAndDown(ctx context.Context, many int) {
	n.t.Helper()
	name := func(i int) string { return fmt.Sprintf("r%d", i) }
	peers := tcptest.Addr(n.t)
	for i := range many {
		o := controltest.NewResourceOpts()
		must(n.t, "new-resource", n.NewResource(ctx, name(i), o))
		must(n.t, "new-minor", n.NewMinor(ctx, name(i), uint32(i), 0, controltest.NewDeviceConf()))
		p := control.Peer{Resource: name(i), NodeID: 1}
		must(n.t, "new-peer", n.NewPeer(ctx, p, controltest.NewNetConf()))
		must(n.t, "new-path", n.NewPath(ctx, p, control.Path{MyAddr: genl.Addr{AddrPort: tcptest.Addr(n.t)}, PeerAddr: genl.Addr{AddrPort: peers}}))
		must(n.t, "connect", n.Connect(ctx, p, genl.ConnectParms{}))
	}
	for i := range many {
		p := control.Peer{Resource: name(i), NodeID: 1}
		must(n.t, "disconnect", n.Disconnect(ctx, p, false))
		must(n.t, "del-minor", n.DelMinor(ctx, uint32(i)))
		must(n.t, "del-peer", n.DelPeer(ctx, p))
		must(n.t, "del-resource", n.DelResource(ctx, name(i)))
	}
}
