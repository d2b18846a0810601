package node

import (
	"bytes"
	"context"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/ublk"
)

// Programs whose opens are not seen write on two nodes in turn. Each write waits for its promotion, and no
// write is lost to the demotions in between.
func TestUnseenWriters(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	must(t, "secondary", a.Secondary(t.Context(), "r", false))
	nodes := []*testNode{a, b}
	for _, n := range nodes {
		o := n.Snapshot()[0].Opts
		o.AutoPromoteTimeout = 300 // The machine may be busy.
		must(t, "resource-options", n.ResourceOpts(t.Context(), "r", o))
		c := n.Snapshot()[0].Connections[0].Net
		c.PingTimeo = 300 // Writers on two nodes that have lost each other would cause a split brain.
		must(t, "net-options", n.NetOpts(t.Context(), n.peer(), c))
	}
	var want []byte
	for i := range 40 {
		n, block := nodes[i/4%2], bytes.Repeat([]byte{byte(i)}, 4096)
		noError(t, n.live(int(100+n.id)).queue.Write(sectors(uint64(8*i)), block, false))
		want = append(want, block...)
	}
	if !bytes.HasPrefix(a.data(), want) || !bytes.HasPrefix(b.data(), want) {
		t.Errorf("a disk lacks what was written:\n%+v\n%+v", a.Snapshot(), b.Snapshot())
	}
}

// An open promotes a node only if the device is still open when the promotion is possible. A program that
// came and went while the peer was Primary does not promote the node when that Primary goes.
func TestDepartedOpener(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	b.await("a Primary", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
		return c.Role == genl.RolePrimary
	})
	r, _ := b.findMinor(101)
	open := func() { b.ublk.busy[101], b.ublk.writers = []ublk.Holder{{PID: 7, Comm: "dd", How: "open"}}, true }

	b.ublk.change(open)
	r.admitOpener(101, true)
	if r.openCount.Load() != 0 {
		t.Error("a promotion waited for the Primary to go")
	}
	b.ublk.change(func() { clear(b.ublk.busy) })
	must(t, "secondary", a.Secondary(t.Context(), "r", false))
	b.await("a Secondary", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
		return c.Role == genl.RoleSecondary
	})
	r.admitOpener(101, true)
	if r.isPrimary() {
		t.Error("promoted for nobody")
	}
	b.ublk.change(open)
	r.admitOpener(101, true)
	if !r.isPrimary() {
		t.Error("not promoted for a writer")
	}
}

// Half of a restored volume promotes its node for no program, and is not read.
func TestHalfRestoredDoesNotPromote(t *testing.T) {
	t.Parallel()
	n := loneNode(t)
	must(t, "secondary", n.Secondary(t.Context(), "r", false))
	must(t, "restore", n.SetRestore("r", control.Restore{Volumes: []int{0}, Backup: "1"}))
	r, _ := n.findMinor(100)
	for _, write := range []bool{true, false} {
		if err := r.open(t.Context(), 100, write, "dd", 0); err == nil || r.isPrimary() {
			t.Errorf("an open that writes (%v) gives %v", write, err)
		}
	}
	must(t, "primary", n.Primary(t.Context(), "r", false))
	must(t, "the end of the restore", n.SetRestore("r", control.Restore{Version: r.lastRestore().Version}))
	must(t, "secondary", n.Secondary(t.Context(), "r", false))
	noError(t, r.open(t.Context(), 100, true, "dd", 0))
}

// A command that comes right after the last close finds a Secondary, although the daemon has not yet heard
// of that close.
func TestCommandAfterLastClose(t *testing.T) {
	t.Parallel()
	for verb, command := range map[string]func(context.Context, *testNode) control.Result{
		"disconnect": func(ctx context.Context, n *testNode) control.Result { return n.Disconnect(ctx, n.peer(), false) },
		"detach":     func(ctx context.Context, n *testNode) control.Result { return n.Detach(ctx, 100, genl.DetachParms{}) },
		"invalidate": func(ctx context.Context, n *testNode) control.Result {
			return n.Invalidate(ctx, 100, genl.InvalidateParms{SyncFromPeerNodeID: -1, ResetBitmap: true})
		},
	} {
		t.Run(verb, func(t *testing.T) {
			a, b := syncedPair(t)
			must(t, "secondary", a.Secondary(t.Context(), "r", false))
			r, _ := a.findMinor(100)
			a.ublk.change(func() { a.ublk.busy[100], a.ublk.writers = []ublk.Holder{{PID: 7, Comm: "dd", How: "open"}}, true })
			r.admitOpener(100, true)
			if !r.isPrimary() {
				t.Fatal("the writer has not promoted the node")
			}
			r.reconcileOnce()
			peersGeneration := func() uint64 { return b.Snapshot()[0].Devices[0].Stats.CurrentUUID &^ 1 }
			before := peersGeneration()
			a.ublk.change(func() { clear(a.ublk.busy) })
			must(t, verb, command(t.Context(), a))
			if r.isPrimary() {
				t.Error("the command has found a Primary")
			}
			if verb != "detach" {
				return
			}
			// The demotion may also have come during the detach. The peer has then begun a generation.
			b.await("a peer without a disk", func(_ genl.DeviceInfo, _ genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
				return p.DiskState == genl.Diskless
			})
			if peersGeneration() != before {
				t.Error("the peer has seen a Primary lose its disk")
			}
		})
	}
}

// A peer that disconnects right after the last close leaves a Secondary. It leaves a Primary that is still in use, too.
func TestPeerDisconnectsAfterLastClose(t *testing.T) {
	t.Parallel()
	for _, isClosed := range []bool{true, false} {
		a, b := syncedPair(t)
		must(t, "secondary", a.Secondary(t.Context(), "r", false))
		r, _ := a.findMinor(100)
		a.ublk.change(func() { a.ublk.busy[100], a.ublk.writers = []ublk.Holder{{PID: 7, Comm: "dd", How: "open"}}, true })
		r.admitOpener(100, true)
		if !r.isPrimary() {
			t.Fatal("the writer has not promoted the node")
		}
		r.reconcileOnce()
		if isClosed {
			a.ublk.change(func() { clear(a.ublk.busy) })
		}
		must(t, "disconnect", b.Disconnect(t.Context(), b.peer(), false))
		if isPrimary := r.status().Role == state.Primary; isPrimary == isClosed {
			t.Errorf("the device is closed: %v, and the peer has left a Primary: %v", isClosed, isPrimary)
		}
		a.ublk.change(func() { clear(a.ublk.busy) })
	}
}

// A command that holds the admin lock may wait for a write, so the promotion that this write needs must not take that
// lock.
func TestPromotionNeedsNoAdminLock(t *testing.T) {
	n := loneNode(t)
	n.change(t.Context(), "r", func(*resource) control.Result {
		noError(t, n.live(100).queue.Write(0, make([]byte, 4096), false))
		return control.OK()
	})
}

// The device of a Secondary follows the volume's size once nobody has it open. While the device is too
// large, the promotion is refused.
func TestMismatchedDevice(t *testing.T) {
	n := loneNode(t)
	const size = testSize / 2 >> 9
	n.ublk.change(func() { n.ublk.busy[100] = []ublk.Holder{{PID: 7, Comm: "cat", How: "open"}} })
	must(t, "resize", n.Resize(t.Context(), 100, genl.ResizeParms{Size: size}))
	if r := n.Primary(t.Context(), "r", false); r.Code != genl.SSDeviceInUse {
		t.Errorf("primary: %+v", r)
	}
	n.ublk.change(func() { clear(n.ublk.busy) })
	must(t, "primary", n.Primary(t.Context(), "r", false))
	if got := n.live(100).param.Basic.DevSectors; got != size {
		t.Errorf("%d sectors", got)
	}
}

// A user that secondary --force is throwing out of a Secondary does not promote it.
func TestThrownOutUserDoesNotPromote(t *testing.T) {
	n := loneNode(t)
	r, queue := n.find("r"), n.live(100).queue
	noError(t, r.lockAdmin(t.Context())) // The device is not removed meanwhile.
	defer r.unlockAdmin()
	r.markDropped(r.volumeList()...)
	if queue.Write(0, make([]byte, 4096), false) == nil {
		t.Error("the write has succeeded")
	}
}
