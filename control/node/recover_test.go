package node

import (
	"bytes"
	"context"
	"os"
	"testing"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/ublk/uapi"
)

// The daemon of a Primary ends. The next daemon is Primary again, and serves the same device.
func TestPrimaryRestarts(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	tag := a.live(100).info.SrvFlags
	text := bytes.Repeat([]byte{1}, 4096)
	if err := a.live(100).queue.Write(0, text, false); err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	a.stop()
	if d := a.ublk.device(100); d.info.State != uapi.DevQuiesced || time.Since(begin) > 3*time.Second {
		t.Errorf("after %v: state %d", time.Since(begin), d.info.State)
	}
	b.await("loss of the peer", disconnected)
	a.restart()
	noError(t, a.AwaitRecovery(context.Background()))
	d := a.live(100)
	if d.info.SrvFlags != tag {
		t.Error("another device")
	}
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	back := make([]byte, 4096)
	if err := d.queue.Read(0, back); err != nil || !bytes.Equal(back, text) {
		t.Errorf("read: %v", err)
	}
	if err := d.queue.Write(4096, text, false); err != nil {
		t.Error(err)
	}
	if !a.registered(100) || !a.exists("dev", "ublkb100") || !a.exists("minors", "100") {
		t.Error("not registered")
	}
	must(t, "secondary", a.Secondary(context.Background(), "r", false))
	if a.live(100).info.SrvFlags != tag {
		t.Error("another device after the demotion")
	}
}

// The peer takes over while the daemon of a Primary is down. Under the next daemon I/O waits, until an
// administrator disconnects.
func TestPeerWentOn(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	ctx := context.Background()
	a.stop()
	b.await("loss of the peer", disconnected)
	must(t, "primary", b.Primary(ctx, "r", true))
	if err := b.live(101).queue.Write(0, make([]byte, 4096), false); err != nil {
		t.Fatal(err)
	}
	must(t, "secondary", b.Secondary(ctx, "r", false))
	a.restart()
	a.await("StandAlone", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
		return c.State == genl.StandAlone
	})
	time.Sleep(500 * time.Millisecond) // Meanwhile the node tries several times to become Primary again.
	if d := a.ublk.device(100); d.info.State != uapi.DevQuiesced {
		t.Fatalf("I/O goes on: state %d", d.info.State)
	}
	a.Disconnect(ctx, a.peer(), false)
	a.live(100)
}

// This is TestPeerWentOn with the other way out: a demotion keeps the peer's data. The device is replaced also without
// force, because a user that nobody sees may have old writes waiting in it.
func TestPeerWentOnDiscard(t *testing.T) {
	t.Parallel()
	t.Run("with force", func(t *testing.T) { demoteAfterPeerWentOn(t, true) })
	t.Run("without force", func(t *testing.T) { demoteAfterPeerWentOn(t, false) })
}

func demoteAfterPeerWentOn(t *testing.T, force bool) {
	t.Parallel()
	a, b := syncedPair(t)
	ctx := context.Background()
	a.stop()
	b.await("loss of the peer", disconnected)
	must(t, "primary", b.Primary(ctx, "r", true))
	a.restart()
	a.await("StandAlone", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
		return c.State == genl.StandAlone
	})
	tag := a.ublk.device(100).info.SrvFlags
	must(t, "secondary", a.Secondary(ctx, "r", force))
	if a.live(100).info.SrvFlags == tag {
		t.Error("the device is left")
	}
	b.Connect(ctx, b.peer(), genl.ConnectParms{})
	must(t, "connect", a.Connect(ctx, a.peer(), genl.ConnectParms{}))
	a.await("UpToDate", upToDate)
	b.live(101)
}

// The device of a Secondary is taken over, unless the previous daemon died in the middle of a forced
// demotion.
func TestSecondaryDevice(t *testing.T) {
	n := loneNode(t)
	tag := n.live(100).info.SrvFlags
	for _, forced := range []bool{false, true} {
		if r := n.find("r"); forced {
			r.endTasks()
			r.markDropped(r.volumeList()...)
		}
		n.stop()
		n.restart()
		noError(t, n.AwaitRecovery(t.Context()))
		if replaced := n.live(100).info.SrvFlags != tag; replaced != forced {
			t.Errorf("forced: %v, replaced: %v", forced, replaced)
		}
	}
}

// A device that has the volume's minor, but not the tag in the record, is left alone.
func TestForeignDevice(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(context.Background(), "r", false))
	n.stop()
	n.ublk.mu.Lock()
	n.ublk.devs[100].info.SrvFlags ^= 1 << 40
	n.ublk.mu.Unlock()
	n.restart()
	time.Sleep(700 * time.Millisecond)
	if d := n.ublk.device(100); d == nil || d.info.State != uapi.DevQuiesced || d.queue != nil {
		t.Errorf("it was touched: %+v", d)
	}
}

// After a crash of the Primary only the peer has a write. The activity log covers that write, so its
// extent is copied to the peer again when the Primary is back.
func TestActivityLogApplied(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	q := a.live(100).queue
	if err := q.Write(64, bytes.Repeat([]byte("old "), 1024), false); err != nil {
		t.Fatal(err)
	}
	crashed, err := os.ReadFile(a.file)
	if err != nil {
		t.Fatal(err)
	}
	if err := q.Write(64, bytes.Repeat([]byte("lost"), 1024), false); err != nil {
		t.Fatal(err)
	}
	a.stop()
	b.await("loss of the peer", disconnected)
	if err := os.WriteFile(a.file, crashed, 0o600); err != nil {
		t.Fatal(err)
	}
	a.restart()
	a.live(100)
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	const extent = 4 << 20 // This is one extent of the activity log. The rest was never synchronised.
	if !bytes.Equal(a.data()[:extent], b.data()[:extent]) || !bytes.HasPrefix(b.data()[64<<9:], []byte("old ")) {
		t.Error("the disks differ")
	}
}

// The last close of a Secondary's device waits for a read ahead, and keeps every helper from opening the device. The next
// daemon answers that read before it sets the read-only flag.
func TestLastCloseWaitsForNextDaemon(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	a, b := syncedPair(t)
	must(t, "secondary", a.Secondary(ctx, "r", false))
	a.stop()
	must(t, "disconnect", b.Disconnect(ctx, b.peer(), true)) // So the device has to become read-only.
	lastClose := make(chan struct{})
	a.ublk.change(func() { a.ublk.lastClose = lastClose })
	a.restart()
	answered := make(chan error, 1)
	go func(d *fakeDevice) { answered <- d.queue.Read(0, make([]byte, 4096)) }(a.live(100))
	if err := a.AwaitRecovery(ctx); err != nil {
		t.Error(err)
	}
	select {
	case <-answered: // The close goes on after a failed read too.
	case <-ctx.Done():
		t.Error("the read is not answered")
	}
	close(lastClose)
	a.find("r").reconcileOnce()
	if !a.ublk.IsReadOnly(100) {
		t.Error("the device is writable")
	}
}
