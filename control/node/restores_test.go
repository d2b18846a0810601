package node

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/statefile"
)

// breakRestoreFolder makes each write of the record of a restore fail, and returns the file that is in the way.
func (n *testNode) breakRestoreFolder() string {
	inTheWay := filepath.Dir(n.find("r").home.Path(statefile.Restore))
	noError(n.t, os.MkdirAll(filepath.Dir(inTheWay), 0o755), os.WriteFile(inTheWay, nil, 0o644))
	return inTheWay
}

func (n *testNode) setRestore(volumes ...int) {
	must(n.t, "restore", n.SetRestore("r", control.Restore{Version: n.find("r").lastRestore().Version, Volumes: volumes, Backup: "s"}))
}

func (n *testNode) awaitRestore(what string, ok func(control.RestoreFacts) bool) {
	n.t.Helper()
	r := n.find("r")
	for end := time.Now().Add(timeout); !ok(r.restores.Facts(r.restoreView(r.status()))); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			n.t.Fatalf("node %d: no %s", n.id, what)
		}
	}
}

func TestDiskIsNotGoodUntilItsRestoreIsStored(t *testing.T) {
	t.Parallel()
	t.Run("pair", func(t *testing.T) {
		a, b := syncedPair(t)
		restoreBesideBrokenFolder(t, a, b)
	})
	t.Run("cluster", func(t *testing.T) {
		a, b := syncedPair(t)
		for _, n := range []*testNode{a, b} {
			o := controltest.NewResourceOpts()
			o.NodeID, o.Quorum = n.id, 1
			must(t, "resource-options", n.ResourceOpts(context.Background(), "r", o))
		}
		restoreBesideBrokenFolder(t, a, b)
	})
}

func restoreBesideBrokenFolder(t *testing.T, a, b *testNode) {
	ctx, inTheWay := context.Background(), b.breakRestoreFolder()
	hasFailed := func(f control.RestoreFacts) bool { return len(f.PeerErrors) > 0 }
	isInSync := func(d genl.DeviceInfo, _ genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
		return d.DiskState == genl.UpToDate && p == genl.PeerDeviceInfo{ReplState: genl.Established, DiskState: genl.UpToDate}
	}
	joinInTheMiddle := func() {
		must(t, "disconnect", b.Disconnect(ctx, b.peer(), false))
		a.await("loss of the peer", disconnected)
		a.setRestore(0)
		a.Connect(ctx, a.peer(), genl.ConnectParms{}) // It may be connecting by itself.
		must(t, "connect", b.Connect(ctx, b.peer(), genl.ConnectParms{}))
		a.awaitRestore("failure of the peer", hasFailed)
		b.await("withheld disk", func(d genl.DeviceInfo, _ genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
			return d.DiskState == genl.Inconsistent && p.ReplState == genl.PausedSyncT
		})
	}

	a.setRestore(0)
	a.awaitRestore("failure of the peer", hasFailed)
	if d := b.Snapshot()[0].Devices[0]; d.Info.DiskState != genl.UpToDate {
		t.Fatalf("the command waits for this node and overwrites nothing, but its disk is %v", d.Info.DiskState)
	}
	a.setRestore()
	b.await("end of the pause after the withdrawal", isInSync)

	joinInTheMiddle()
	a.setRestore()
	b.await("resync after the end of the restore", isInSync)

	joinInTheMiddle()
	noError(t, os.Remove(inTheWay))
	b.find("r").restores.Wake()
	b.await("resync after the repair of the folder", isInSync)
	if f := b.find("r").restores.Facts(b.find("r").restoreView(b.find("r").status())); !f.IsUnfinished() || !f.IsStored {
		t.Fatalf("the disk is good, and the record is %+v", f)
	}
}
