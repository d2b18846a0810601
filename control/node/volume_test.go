package node

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/ublk"
)

func TestMinorsComeAndGo(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	for range 20 {
		must(t, "new-minor", n.NewMinor(ctx, "r", 101, 1, controltest.NewDeviceConf()))
		if r := n.NewMinor(ctx, "r", 102, 1, controltest.NewDeviceConf()); r.Succeeded() {
			t.Fatal("the same volume twice")
		}
		must(t, "del-minor", n.DelMinor(ctx, 101))
	}
	if r := n.DelMinor(ctx, 100); r.Succeeded() {
		t.Error("deleted a volume with a disk")
	}
	if got := len(n.Snapshot()[0].Devices); got != 1 {
		t.Errorf("%d volumes", got)
	}
}

// A volume can be removed from a Primary once its disk is detached and nobody has its block device open.
// The resource stays Primary.
func TestPrimaryLosesVolume(t *testing.T) {
	t.Parallel()
	a, b := syncedPair(t)
	ctx := context.Background()
	must(t, "detach", a.Detach(ctx, 100, genl.DetachParms{}))
	if err := a.live(100).queue.Write(0, make([]byte, 4096), false); err != nil { // This goes to the peer's disk.
		t.Fatal(err)
	}
	busy := func(who ...ublk.Holder) {
		a.ublk.mu.Lock()
		a.ublk.busy[100] = who
		a.ublk.mu.Unlock()
	}
	busy(ublk.Holder{PID: 42, Comm: "dd", How: "open"})
	if r := a.DelMinor(ctx, 100); r.Code != genl.SSDeviceInUse || !strings.Contains(fmt.Sprint(r.Info), "dd") {
		t.Errorf("a volume that is open: %+v", r)
	}
	busy()
	if err := a.live(100).queue.Write(0, make([]byte, 4096), false); err != nil {
		t.Fatal(err)
	}
	must(t, "del-minor", a.DelMinor(ctx, 100))
	s := a.Snapshot()[0]
	if a.ublk.count() != 0 || len(s.Devices) != 0 || s.Info.Role != genl.RolePrimary || s.Connections[0].Info.State != genl.Connected {
		t.Errorf("%d block devices are left, %+v", a.ublk.count(), s)
	}
	b.await("the volume's end", func(_ genl.DeviceInfo, c genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
		return c.State == genl.Connected && p.ReplState == genl.Off
	})
}

// adjust may bring a volume back under another minor. The volume then shows the default options, which are
// those that the core has.
func TestOtherMinor(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	o := control.NewPeerDeviceConf()
	o.CMaxRate = 7
	must(t, "peer-device-options", n.PeerDeviceOpts(ctx, n.pv(), o))
	must(t, "detach", n.Detach(ctx, 100, genl.DetachParms{}))
	must(t, "del-minor", n.DelMinor(ctx, 100))
	must(t, "new-minor", n.NewMinor(ctx, "r", 200, 0, controltest.NewDeviceConf()))
	p := n.Snapshot()[0].Connections[0].PeerDevices[0]
	if p.Minor != 200 || p.Conf != control.NewPeerDeviceConf() {
		t.Errorf("%+v", p)
	}
	n.stop()
	n.start()
	noError(t, n.Recover(ctx))
	if p := n.Snapshot()[0].Connections[0].PeerDevices[0]; p.Minor != 200 || p.Conf != control.NewPeerDeviceConf() {
		t.Errorf("after a restart: %+v", p)
	}
}
