package node

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/ublk/uapi"
)

// onEachDriver runs a test with a current driver, and with both forms of the driver of Linux 6.8.
func onEachDriver(t *testing.T, test func(t *testing.T, n *testNode)) {
	for name, unknownCommand := range map[string]unix.Errno{"current": 0, "6.8 of Ubuntu": unix.EOPNOTSUPP, "6.8 as released": 524} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := loneNode(t)
			n.ublk.change(func() { n.ublk.linux68 = unknownCommand })
			must(t, "primary", n.Primary(t.Context(), "r", false))
			test(t, n)
		})
	}
}

func TestForcedDemotionLeavesANewDevice(t *testing.T) {
	onEachDriver(t, func(t *testing.T, n *testNode) {
		old := n.live(100).info.SrvFlags
		if res := n.Secondary(t.Context(), "r", true); !res.Succeeded() || len(res.Info) > 0 {
			t.Errorf("secondary --force: %+v", res)
		}
		must(t, "primary", n.Primary(t.Context(), "r", false))
		if n.live(100).info.SrvFlags == old {
			t.Error("the old device is still in use")
		}
	})
}

// No command waits for a program that has been thrown out. The volume gets its device back at that program's close, also
// from the next daemon.
func TestForcedDemotionDoesNotWaitForTheClose(t *testing.T) {
	onEachDriver(t, func(t *testing.T, n *testNode) {
		for _, restarts := range []bool{false, true} {
			n.ublk.change(func() { n.ublk.unclosed[100] = true })
			if res := n.Secondary(t.Context(), "r", true); !res.Succeeded() || len(res.Info) > 0 || !n.ublk.device(100).gone {
				t.Fatalf("secondary --force: %+v, and it has left %+v", res, n.ublk.device(100))
			}
			if restarts {
				n.stop()
				n.restart()
			}
			if res := n.Primary(t.Context(), "r", false); res.Code != genl.ErrMinorOrVolumeExists {
				t.Errorf("primary before the close: %+v", res)
			}
			n.ublk.closeStopped(100)
			n.live(100)
			must(t, "primary", n.Primary(t.Context(), "r", false))
		}
	})
}

// A device whose deletion has failed stays the volume's, so that down removes it.
func TestFailedDeletionIsNotForgotten(t *testing.T) {
	onEachDriver(t, func(t *testing.T, n *testNode) {
		n.ublk.change(func() { n.ublk.broken = "delete" })
		if res := n.Secondary(t.Context(), "r", true); !strings.Contains(strings.Join(res.Info, "\n"), errInjected.Error()) {
			t.Errorf("secondary --force: %+v", res)
		}
		r := n.find("r")
		r.endTasks() // Nothing tries the deletion again before del-minor does.
		if !r.hasDroppedDevice() {
			t.Error("the volume has forgotten its device")
		}
		n.stop()
		n.ublk.change(func() { n.ublk.broken = "" })
		n.restart()
		must(t, "detach", n.Detach(t.Context(), 100, genl.DetachParms{}))
		must(t, "del-minor", n.DelMinor(t.Context(), 100))
		if !n.noDevice() {
			t.Errorf("it has left %+v", n.ublk.device(100))
		}
	})
}

// A Primary whose device was stopped and could not be deleted gets a new one without another command.
func TestFailedDeletionOnAPrimary(t *testing.T) {
	onEachDriver(t, func(t *testing.T, n *testNode) {
		n.ublk.failOnce("delete")
		if res := n.DelMinor(t.Context(), 100); res.Succeeded() {
			t.Fatalf("del-minor: %+v", res)
		}
		noError(t, n.live(100).queue.Write(0, make([]byte, 4096), false))
	})
}

// A device that no record names is deleted only if it is dead and has the node's mark.
func TestDeviceInTheWay(t *testing.T) {
	for name, c := range map[string]struct {
		info      uapi.DevInfo
		isDeleted bool
	}{
		"dead and ours":     {uapi.DevInfo{State: uapi.DevDead, SrvFlags: frontend.NewTag()}, true},
		"dead and foreign":  {uapi.DevInfo{State: uapi.DevDead, SrvFlags: frontend.NewTag() ^ 1<<40}, false},
		"live and ours":     {uapi.DevInfo{State: uapi.DevLive, SrvFlags: frontend.NewTag()}, false},
		"quiesced and ours": {uapi.DevInfo{State: uapi.DevQuiesced, SrvFlags: frontend.NewTag()}, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t, 0)
			n.ublk.linux68, n.ublk.devs[100] = unix.EOPNOTSUPP, &fakeDevice{info: c.info}
			n.up(tcptest.Addr(t), tcptest.Addr(t))
			res := n.Primary(t.Context(), "r", true)
			if isDeleted := n.ublk.device(100).info != c.info; isDeleted != c.isDeleted || res.Succeeded() != c.isDeleted {
				t.Errorf("the device was deleted: %v; primary: %+v", isDeleted, res)
			}
		})
	}
}
