package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/ublk"
)

const grown = 2 * testSize

// enlarge makes the backing file larger. The new space has other contents on each node.
func (n *testNode) enlarge() {
	n.t.Helper()
	f, err := os.OpenFile(n.file, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		n.t.Fatal(err)
	}
	_, err = f.Write(bytes.Repeat([]byte{byte(0xb0 + n.id)}, grown-testSize))
	if err := errors.Join(err, f.Close()); err != nil {
		n.t.Fatal(err)
	}
}

// size returns the size of the volume.
func (n *testNode) size() unit.Sector {
	return unit.Sector(n.Snapshot()[0].Devices[0].Stats.Size)
}

// awaitSize waits until the volume has the size that is left of a backing device of lower bytes beside
// internal meta data.
func (n *testNode) awaitSize(lower uint64) unit.Sector {
	n.t.Helper()
	l, err := md.DefaultShape(md.Internal, lower, 1).Layout()
	if err != nil {
		n.t.Fatal(err)
	}
	for end := time.Now().Add(timeout); n.size() != l.MaxData; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			n.t.Fatalf("node %d: %d sectors, want %d", n.id, n.size(), l.MaxData)
		}
	}
	return l.MaxData
}

func (n *testNode) setHeldOpen(busy bool) {
	n.ublk.mu.Lock()
	defer n.ublk.mu.Unlock()
	delete(n.ublk.busy, int(100+n.id))
	if busy {
		n.ublk.busy[int(100+n.id)] = []ublk.Holder{{PID: 42, Comm: "mount", How: "mounted on /srv"}}
	}
}

func (n *testNode) resize() (r struct {
	Code genl.RetCode
	Info string
}) {
	res := n.Resize(context.Background(), 100+n.id, genl.ResizeParms{})
	r.Code, r.Info = res.Code, strings.Join(res.Info, "; ")
	return r
}

// compareNewSpace compares the space that a resize has added on the two nodes.
func compareNewSpace(t *testing.T, a, b *testNode, was unit.Sector) {
	t.Helper()
	from, n := int(was)<<9, int(a.size())<<9
	da, err := os.ReadFile(a.file)
	if err != nil {
		t.Fatal(err)
	}
	db, err := os.ReadFile(b.file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(da[from:n], db[from:n]) {
		t.Error("the disks differ")
	}
}

// On a kernel that cannot resize a device, a Primary whose device is open keeps its size and says why,
// whichever node asks. Once the device is closed it is made anew, and the new space is synchronised.
func TestResizeInUse(t *testing.T) {
	t.Parallel()
	for _, asks := range []string{"the Primary", "the Secondary"} {
		a, b := syncedPair(t)
		a.live(100)
		a.setHeldOpen(true)
		was := a.size()
		a.enlarge()
		b.enlarge()
		asking := map[string]*testNode{"the Primary": a, "the Secondary": b}[asks]
		if r := asking.resize(); r.Code.OK() || !strings.Contains(r.Info, "UPDATE_SIZE, Linux 6.16") {
			t.Errorf("%s asks: %v %q", asks, r.Code, r.Info)
		}
		if asking == a && !strings.Contains(a.resize().Info, "opened by mount (pid 42)") {
			t.Errorf("it is not said who holds the device: %q", a.resize().Info)
		}
		if a.size() != was || b.size() != was || a.live(100).param.Basic.DevSectors != uint64(was) {
			t.Errorf("%s asks: %d and %d sectors, were %d", asks, a.size(), b.size(), was)
		}
		a.setHeldOpen(false)
		if r := asking.resize(); !r.Code.OK() {
			t.Fatalf("%s asks, nobody holds the device: %v %q", asks, r.Code, r.Info)
		}
		want := a.awaitSize(grown)
		b.awaitSize(grown)
		a.await("UpToDate", upToDate)
		b.await("UpToDate", upToDate)
		for end := time.Now().Add(timeout); a.live(100).param.Basic.DevSectors != uint64(want); time.Sleep(5 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("the device has %d sectors, want %d", a.live(100).param.Basic.DevSectors, want)
			}
		}
		if err := a.live(100).queue.Write(unit.Sector(want-8), bytes.Repeat([]byte("new!"), 1024), true); err != nil {
			t.Error(err)
		}
		compareNewSpace(t, a, b, was)
	}
}

// A control plane grows the disk of each node and runs resize there. That succeeds on a Secondary that
// comes first, and the volume grows with the last disk.
func TestResizeOnSecondaryFirst(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	a.live(100)
	was := a.size()
	b.enlarge()
	if r := b.resize(); !r.Code.OK() || !strings.Contains(r.Info, "the volume stays at") || b.size() != was {
		t.Fatalf("%v %q, %d sectors, were %d", r.Code, r.Info, b.size(), was)
	}
	a.enlarge()
	if r := a.resize(); !r.Code.OK() {
		t.Fatalf("%v %q", r.Code, r.Info)
	}
	a.awaitSize(grown)
	b.awaitSize(grown)
}

// A resize that changes nothing succeeds, even if the Primary could not follow a change.
func TestResizeOfNothingInUse(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	a.live(100)
	a.setHeldOpen(true)
	defer a.setHeldOpen(false)
	was := a.size()
	a.enlarge()
	if r := b.resize(); !r.Code.OK() || b.size() != was {
		t.Errorf("%v %q, %d sectors, were %d", r.Code, r.Info, b.size(), was)
	}
}

// A kernel with UPDATE_SIZE resizes a device that is in use.
func TestResizeLive(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	must(t, "secondary", a.Secondary(context.Background(), "r", false))
	a.ublk.change(func() { a.ublk.resizable = true })
	was := a.size()
	must(t, "primary", a.Primary(context.Background(), "r", false))
	a.live(100)
	a.setHeldOpen(true)
	a.enlarge()
	b.enlarge()
	if r := b.resize(); !r.Code.OK() {
		t.Fatalf("%v %q", r.Code, r.Info)
	}
	want := b.awaitSize(grown)
	for end := time.Now().Add(timeout); a.live(100).param.Basic.DevSectors != uint64(want); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the kernel was told of %d sectors, want %d", a.live(100).param.Basic.DevSectors, want)
		}
	}
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	compareNewSpace(t, a, b, was)
}

// After a resize has moved the meta data, the next daemon finds them at their new place.
func TestResizeAndRestart(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	ctx := context.Background()
	was := a.size()
	a.enlarge()
	if r := a.resize(); !r.Code.OK() {
		t.Fatalf("%v %q", r.Code, r.Info) // Node 1 has not grown, so only the place of the meta data changes.
	}
	if a.size() != b.size() {
		t.Errorf("%d and %d sectors", a.size(), b.size())
	}
	note, err := os.ReadFile(a.dir + "/lib/drbd-minor-100.lkbd")
	if want := fmt.Sprintf("%d\t%s\n", grown, a.file); err != nil || !strings.HasPrefix(string(note), want) {
		t.Errorf("noted %q %v, want %q", note, err, want)
	}
	a.stop()
	a.start()
	if err := a.Recover(ctx); err != nil {
		t.Fatal(err)
	}
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate) // The source finishes a resync before the target does.
	b.enlarge()
	if r := b.resize(); !r.Code.OK() {
		t.Fatalf("%v %q", r.Code, r.Info)
	}
	a.awaitSize(grown)
	b.awaitSize(grown)
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	b.stop()
	b.start()
	if err := b.Recover(ctx); err != nil {
		t.Fatal(err)
	}
	b.await("UpToDate", upToDate)
	b.awaitSize(grown)
	compareNewSpace(t, a, b, was)
}

// Without a peer, a volume grows only if the administrator says that the peer has the space. The new space
// can be declared clean. A new layout of the activity log needs the same assurance.
func TestResizeAlone(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	was := n.size()
	n.enlarge()
	must(t, "resize", n.Resize(ctx, 100, genl.ResizeParms{}))
	if n.size() != was {
		t.Errorf("%d sectors without a peer's word", n.size())
	}
	must(t, "resize", n.Resize(ctx, 100, genl.ResizeParms{Force: true, NoResync: true}))
	n.awaitSize(grown)
	for code, p := range map[genl.RetCode]genl.ResizeParms{
		genl.ErrMDLayoutConnected: {ALStripes: 2},
		genl.ErrMDLayoutTooSmall:  {ALStripeSize: 4, Force: true},
		genl.ErrMDLayoutTooBig:    {ALStripes: 1024, ALStripeSize: 1 << 20, Force: true},
		genl.ErrMDLayoutNoFit:     {ALStripes: 16, Force: true},
	} {
		if r := n.Resize(ctx, 100, p); r.Code != code {
			t.Errorf("%+v: %v %v, want %v", p, r.Code, r.Info, code)
		}
	}
	must(t, "resize --size", n.Resize(ctx, 100, genl.ResizeParms{Size: uint64(was), Force: true}))
	must(t, "al-stripes", n.Resize(ctx, 100, genl.ResizeParms{Size: uint64(was), ALStripes: 2, Force: true}))
	must(t, "detach", n.Detach(ctx, 100, genl.DetachParms{}))
	f, err := disk.Open(n.file, true)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	m, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: grown})
	if err != nil || m.Super.Ring.Stripes != 2 || m.Super.EffectiveSize != was {
		t.Fatalf("%v, %+v, %d sectors", err, m.Super.Ring, m.Super.EffectiveSize)
	}
	if _, err := m.ReplayAL(); err != nil {
		t.Error(err)
	}
}

// A refused resize has moved the meta data all the same. After another growth the attach has to find them at their
// second place, and the first place must not have a superblock any more: its bitmap would lack the later writes.
func TestRefusedResizeLeavesNoOldMetaData(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	ctx := context.Background()
	a.live(100)
	a.setHeldOpen(true)
	a.enlarge()
	b.enlarge()
	if r := b.resize(); r.Code.OK() {
		t.Fatal("the volume has grown below an open device")
	}
	a.setHeldOpen(false)
	must(t, "secondary", a.Secondary(ctx, "r", false))
	must(t, "disconnect", b.Disconnect(ctx, b.peer(), false))
	must(t, "primary", b.Primary(ctx, "r", true))
	must(t, "secondary", b.Secondary(ctx, "r", false))
	newest := b.Snapshot()[0].Devices[0].Stats.CurrentUUID
	must(t, "detach", b.Detach(ctx, 101, genl.DetachParms{}))

	f, err := os.Open(b.file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: testSize}); err == nil {
		t.Error("the first place still has a superblock")
	}
	b.enlarge()
	c := controltest.NewDiskConf()
	c.BackingDev, c.MetaDev, c.MetaDevIdx = b.file, b.file, genl.MetaInternal
	must(t, "attach", b.Attach(ctx, 101, c))
	if found := b.Snapshot()[0].Devices[0].Stats.CurrentUUID; found|1 != newest|1 {
		t.Errorf("the attach has found the generation %016X, want %016X", found, newest)
	}
}

// The test attaches what a crash leaves in the middle of a move of the meta data. A full resync is due,
// and nothing else is lost.
func TestCutShortMove(t *testing.T) {
	n := newTestNode(t, 0)
	f, err := disk.Open(n.file, false)
	if err != nil {
		t.Fatal(err)
	}
	m, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: testSize})
	if err != nil {
		t.Fatal(err)
	}
	m.Super.Flags = md.Consistent | md.WasUpToDate | md.PrimaryInd | md.ALDisabled
	m.Super.Peers[1] = md.Peer{BitmapIndex: 0, Flags: md.PeerFullSync}
	m.Super.EffectiveSize, m.Super.NodeID = 1<<12, 0
	for at := m.Layout.Bitmap; at < m.Layout.Superblock; at += md.BlockSize { // The new place still has old contents.
		if _, err := f.WriteAt(bytes.Repeat([]byte{0x5a}, md.BlockSize), int64(at)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(m.Store(), f.Close()); err != nil {
		t.Fatal(err)
	}
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	r := n.Snapshot()[0]
	if d := r.Devices[0].Info.DiskState; d != genl.UpToDate {
		t.Errorf("disk %v", d)
	}
	if oos := r.Connections[0].PeerDevices[0].Stats.OutOfSync; oos != 1<<12 {
		t.Errorf("%d sectors out of sync", oos)
	}
	must(t, "detach", n.Detach(context.Background(), 100, genl.DetachParms{}))
	b, err := bind.OpenBacking(bind.Location{Data: n.file, Placement: md.Internal, Unlocked: true}, replication.DefaultDiskConf())
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if b.MD.Super.Flags&md.ALDisabled != 0 || b.MD.Super.Peers[1].Flags&md.PeerFullSync != 0 {
		t.Errorf("flags %#x, %#x", b.MD.Super.Flags, b.MD.Super.Peers[1].Flags)
	}
}

// Both disks grow while they are detached. The next handshake finds the new space, which is then
// synchronised.
func TestBothGrewDetached(t *testing.T) {
	t.Parallel()
	t.Run("the first node is Outdated", func(t *testing.T) { bothGrowDetached(t, false) })
	t.Run("the second node is Outdated", func(t *testing.T) { bothGrowDetached(t, true) })
}

func bothGrowDetached(t *testing.T, secondLeaves bool) {
	t.Parallel()
	a, b := syncedPair(t)
	ctx := context.Background()
	must(t, "secondary", a.Secondary(ctx, "r", false))
	if secondLeaves {
		a, b = b, a
	}
	was := a.size()
	must(t, "disconnect", a.Disconnect(ctx, a.peer(), false))
	for _, n := range []*testNode{a, b} {
		must(t, "detach", n.Detach(ctx, 100+n.id, genl.DetachParms{}))
		n.enlarge()
		f, err := disk.Open(n.file, false)
		if err != nil {
			t.Fatal(err)
		}
		m, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: testSize})
		if err == nil {
			_, err = m.Move(grown)
		}
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		c := controltest.NewDiskConf()
		c.BackingDev, c.MetaDev, c.MetaDevIdx = n.file, n.file, genl.MetaInternal
		must(t, "attach", n.Attach(ctx, 100+n.id, c))
	}
	must(t, "connect", a.Connect(ctx, a.peer(), genl.ConnectParms{}))
	a.awaitSize(grown)
	b.awaitSize(grown)
	for end := time.Now().Add(timeout); ; time.Sleep(10 * time.Millisecond) {
		r := a.Snapshot()[0]
		p := r.Connections[0].PeerDevices[0]
		if upToDate(r.Devices[0].Info, r.Connections[0].Info, p.Info) && p.Stats.OutOfSync == 0 {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("%v, %d sectors out of sync", p.Info.ReplState, p.Stats.OutOfSync)
		}
	}
	b.await("UpToDate", upToDate)
	compareNewSpace(t, a, b, was)
}
