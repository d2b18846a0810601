package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// zeroingPair returns a Primary and a Secondary whose disks urbdadm manages, and the size of their volume.
func zeroingPair(t *testing.T) (a, b *testNode, size unit.Sector) {
	t.Helper()
	a, b = syncedPair(t)
	a.useUrbdadm()
	b.useUrbdadm()
	return a, b, a.size()
}

func (n *testNode) useUrbdadm() {
	n.t.Helper()
	must(n.t, "offer", n.ChangeChecksums(context.Background(), 100+n.id, genl.ChecksumsOffer))
}

// resizeAsTool repeats a resize as urbdsetup does.
func (n *testNode) resizeAsTool(p genl.ResizeParms) control.Result {
	for end := time.Now().Add(timeout); ; time.Sleep(10 * time.Millisecond) {
		r := n.Resize(context.Background(), 100+n.id, p)
		if r.Cause != state.CauseZeroing && r.Code != genl.SSInTransientState || time.Now().After(end) {
			return r
		}
	}
}

// awaitGrowth waits until the volume is larger than was and in sync, and returns its size.
func awaitGrowth(was unit.Sector, a, b *testNode) unit.Sector {
	a.t.Helper()
	for _, n := range []*testNode{a, b, a} {
		n.await("growth", func(d genl.DeviceInfo, c genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
			now := n.Snapshot()[0]
			peer := now.Connections[0].PeerDevices[0]
			return n.size() > was && a.size() == b.size() && upToDate(now.Devices[0].Info, c, peer.Info) && peer.Stats.OutOfSync == 0
		})
	}
	return a.size()
}

// expectFilled checks that the disks of some nodes have only the byte fill in a range.
func expectFilled(from, end unit.Sector, fill byte, nodes ...*testNode) {
	for _, n := range nodes {
		n.t.Helper()
		all, err := os.ReadFile(n.file)
		noError(n.t, err)
		if part := all[from.Bytes():end.Bytes()]; len(part) == 0 || bytes.Count(part, []byte{fill}) != len(part) {
			n.t.Errorf("node %d has %d bytes of %#x in the %d from byte %d on", n.id, bytes.Count(part, []byte{fill}), fill, len(part), from.Bytes())
		}
	}
}

// writtenByResync returns how many sectors both disks have got through their volume.
func writtenByResync(a, b *testNode) uint64 {
	return a.Snapshot()[0].Devices[0].Stats.Write + b.Snapshot()[0].Devices[0].Stats.Write
}

// slowBlanker gets nowhere while its disk is slow.
type slowBlanker struct {
	bind.Blanker
	isSlow *atomic.Bool
}

func (s slowBlanker) Step() (uint64, error) {
	if s.isSlow.Load() {
		time.Sleep(time.Millisecond)
		return 1 << 30, nil
	}
	return s.Blanker.Step()
}

func (n *testNode) slowDown() (isSlow *atomic.Bool) {
	isSlow = new(atomic.Bool)
	isSlow.Store(true)
	n.wrapBlanker.Store(new(func(b bind.Blanker) bind.Blanker { return slowBlanker{b, isSlow} }))
	return isSlow
}

// The second growth covers the old checksums too. The peer's disk has never been used by urbdadm, as after an upgrade.
func TestNewSpaceIsZeroWithoutResync(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	b.useUrbdadm()
	first := a.size()
	for was, round := first, 0; round < 2; round++ {
		noError(t, a.live(100).queue.Write(was-8, bytes.Repeat([]byte{7}, 4096), true))
		written := writtenByResync(a, b)
		a.enlarge()
		b.enlarge()
		must(t, "resize", []*testNode{b, a}[round].resizeAsTool(genl.ResizeParms{}))
		now := awaitGrowth(was, a, b)
		expectFilled(was-8, was, 7, a, b)
		expectFilled(was, now, 0, a, b)
		if more := writtenByResync(a, b) - written; more != 0 {
			t.Errorf("growth %d: a resync has written %d sectors", round, more)
		}
		was = now
	}
	expectFilled(0, first-8, 0xa0, a)
}

func TestNewSpaceIsKept(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		parms   genl.ResizeParms
		onPeers byte
	}{"keep-data": {genl.ResizeParms{KeepData: true}, 0xb0}, "assume-clean": {genl.ResizeParms{NoResync: true}, 0xb1}} {
		t.Run(name, func(t *testing.T) {
			a, b, was := zeroingPair(t)
			a.enlarge()
			b.enlarge()
			must(t, "resize", b.resizeAsTool(c.parms))
			now := awaitGrowth(was, a, b)
			expectFilled(unit.SectorsOf(testSize), now, 0xb0, a)
			expectFilled(unit.SectorsOf(testSize), now, c.onPeers, b)
		})
	}
}

// One disk has zeroed its room, and the other has not. They are never taken for equal.
func TestOnlyOneDiskHasZeroes(t *testing.T) {
	t.Parallel()
	a, b, was := zeroingPair(t)
	a.enlarge()
	b.enlarge()
	must(t, "zero", b.resizeAsTool(genl.ResizeParms{OnlyRoom: true}))
	must(t, "keep", a.resizeAsTool(genl.ResizeParms{OnlyRoom: true, KeepData: true}))
	for _, n := range []*testNode{a, b} {
		if r := n.resizeAsTool(genl.ResizeParms{NoResync: true}); r.Succeeded() || n.size() != was {
			t.Fatalf("--assume-clean on node %d: %v %v, %d sectors", n.id, r.Code, r.Info, n.size())
		}
	}
	must(t, "resize", b.resizeAsTool(genl.ResizeParms{}))
	expectFilled(unit.SectorsOf(testSize), awaitGrowth(was, a, b), 0xb0, a, b)
}

func TestRegrownVolumeHasItsData(t *testing.T) {
	t.Parallel()
	a, b, was := zeroingPair(t)
	a.enlarge()
	b.enlarge()
	must(t, "resize", a.resizeAsTool(genl.ResizeParms{}))
	whole := awaitGrowth(was, a, b)
	noError(t, a.live(100).queue.Write(whole-8, bytes.Repeat([]byte{7}, 4096), true))
	must(t, "secondary", a.Secondary(context.Background(), "r", false))
	must(t, "shrink", a.resizeAsTool(genl.ResizeParms{Size: uint64(was)}))
	b.await("the shrink", func(genl.DeviceInfo, genl.ConnectionInfo, genl.PeerDeviceInfo) bool { return b.size() == was })
	must(t, "resize", a.resizeAsTool(genl.ResizeParms{}))
	awaitGrowth(was, a, b)
	expectFilled(whole-8, whole, 7, a, b)
}

// The daemon ends when the meta data have moved, and before any zero is written.
func TestSlowZeroingAndRestart(t *testing.T) {
	t.Parallel()
	a, b, was := zeroingPair(t)
	ctx := context.Background()
	b.slowDown()
	a.enlarge()
	b.enlarge()
	for n, says := range map[*testNode]string{a: "Another node is still zeroing", b: "Left to zero on this node: 1 GiB"} {
		if r := n.Resize(ctx, 100+n.id, genl.ResizeParms{}); r.Cause != state.CauseZeroing || !strings.Contains(r.Info[0], says) {
			t.Fatalf("node %d: %v %v", n.id, r.Code, r.Info)
		}
	}
	noError(t, a.live(100).queue.Write(was-8, bytes.Repeat([]byte{7}, 4096), true))
	must(t, "secondary", a.Secondary(ctx, "r", false))
	must(t, "primary", b.Primary(ctx, "r", false))
	must(t, "secondary", b.Secondary(ctx, "r", false))

	b.stop()
	b.start()
	isSlow := b.slowDown()
	noError(t, b.Recover(ctx))
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	if a.size() != was || b.size() != was {
		t.Fatalf("%d and %d sectors before the zeroes, were %d", a.size(), b.size(), was)
	}
	isSlow.Store(false)
	expectFilled(was, awaitGrowth(was, a, b), 0, a, b)
	expectFilled(was-8, was, 7, a, b)
}

type failingBlanker struct{}

func (failingBlanker) Step() (uint64, error) { return 1, unix.ENOSPC }

func TestFailedZeroing(t *testing.T) {
	t.Parallel()
	a, b, was := zeroingPair(t)
	a.enlarge()
	b.enlarge()
	a.wrapBlanker.Store(new(func(bind.Blanker) bind.Blanker { return failingBlanker{} }))
	if r := a.resizeAsTool(genl.ResizeParms{}); r.Succeeded() || !strings.Contains(r.Info[0], "no space left") || a.size() != was {
		t.Fatalf("%v %v, %d sectors", r.Code, r.Info, a.size())
	}
	a.wrapBlanker.Store(nil)
	must(t, "resize", a.resizeAsTool(genl.ResizeParms{}))
	expectFilled(was, awaitGrowth(was, a, b), 0, a, b)
}

// Each disk grows while it is detached, and the volume follows by itself.
func TestGrowthAtAttachIsZero(t *testing.T) {
	t.Parallel()
	a, b, was := zeroingPair(t)
	ctx := context.Background()
	must(t, "secondary", a.Secondary(ctx, "r", false))
	must(t, "disconnect", a.Disconnect(ctx, a.peer(), false))
	for _, n := range []*testNode{a, b} {
		must(t, "detach", n.Detach(ctx, 100+n.id, genl.DetachParms{}))
		n.enlarge()
		must(t, "attach", n.attachAgain())
	}
	must(t, "connect", a.Connect(ctx, a.peer(), genl.ConnectParms{}))
	expectFilled(was, awaitGrowth(was, a, b), 0, a, b)
}

// A node that was away does not wait for its zeroes, and gets what its peer has written to the new space.
func TestGrowthWithoutUs(t *testing.T) {
	t.Parallel()
	a, b, was := zeroingPair(t)
	ctx := context.Background()
	must(t, "disconnect", b.Disconnect(ctx, b.peer(), false))
	a.await("the end of the connection", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
		return c.State == genl.Connecting
	})
	a.enlarge()
	must(t, "resize", a.resizeAsTool(genl.ResizeParms{Force: true}))
	now := a.size()
	noError(t, a.live(100).queue.Write(now-8, bytes.Repeat([]byte{7}, 4096), true))
	b.slowDown()
	b.enlarge()
	must(t, "connect", b.Connect(ctx, b.peer(), genl.ConnectParms{}))
	awaitGrowth(was, a, b)
	expectFilled(was, now-8, 0, a, b)
	expectFilled(now-8, now, 7, a, b)
}

// Kernel DRBD and urbd 0.5 drop the limit. They may have used any room that the meta data have left them.
func TestRoomOfAnotherProgramIsKept(t *testing.T) {
	t.Parallel()
	n := loneNode(t)
	ctx := context.Background()
	n.useUrbdadm()
	must(t, "detach", n.Detach(ctx, 100, genl.DetachParms{}))
	n.enlarge()
	f, err := os.OpenFile(n.file, os.O_RDWR, 0)
	noError(t, err)
	defer f.Close()
	m, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: testSize})
	noError(t, err)
	m.Super.RoomLimit = 0
	_, err = m.Move(grown)
	noError(t, err)
	must(t, "attach", n.attachAgain())
	must(t, "resize", n.resizeAsTool(genl.ResizeParms{Force: true}))
	expectFilled(unit.SectorsOf(testSize), n.size(), 0xb0, n)
}

func TestFileSystemInTheNewRoom(t *testing.T) {
	t.Parallel()
	a, b, was := zeroingPair(t)
	xfs := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32([]byte("XFSB"), 4096), (testSize+1<<20)/4096)
	noError(t, a.live(100).queue.Write(0, append(xfs, make([]byte, 4096-len(xfs))...), true))
	a.enlarge()
	b.enlarge()
	if r := a.resizeAsTool(genl.ResizeParms{}); r.Succeeded() || !strings.Contains(r.Info[0], "--keep-data") {
		t.Fatalf("%v %v", r.Code, r.Info)
	}
	must(t, "resize", a.resizeAsTool(genl.ResizeParms{KeepData: true}))
	expectFilled(unit.SectorsOf(testSize), awaitGrowth(was, a, b), 0xb0, a, b)
}

// The zeroes do not let a volume grow below an open device that the kernel cannot resize.
func TestZeroedRoomInUse(t *testing.T) {
	t.Parallel()
	a, b, was := zeroingPair(t)
	a.live(100)
	a.setHeldOpen(true)
	a.enlarge()
	b.enlarge()
	for _, n := range []*testNode{b, a} {
		if r := n.resizeAsTool(genl.ResizeParms{}); r.Succeeded() || !strings.Contains(r.Info[0], "UPDATE_SIZE") || a.size() != was || b.size() != was {
			t.Fatalf("node %d: %v %v, %d and %d sectors", n.id, r.Code, r.Info, a.size(), b.size())
		}
	}
	a.setHeldOpen(false)
	must(t, "resize", b.resizeAsTool(genl.ResizeParms{}))
	expectFilled(was, awaitGrowth(was, a, b), 0, a, b)
}
