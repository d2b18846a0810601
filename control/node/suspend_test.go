package node

import (
	"context"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/ublk"
)

// With secondary --force a write that waits for resume-io fails, and the device is removed although it is
// open.
func TestForcedDemotion(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	must(t, "primary", n.Primary(ctx, "r", false))
	d := n.live(100)
	must(t, "suspend-io", n.SuspendIO(ctx, 100, genl.SuspendIOParms{}))
	if !n.Snapshot()[0].Info.Susp {
		t.Error("not suspended")
	}
	answer := make(chan int32, 1)
	d.queue.Go(&enginetest.Call{Op: replication.OpWrite, Sector: 0, Data: make([]byte, 4096), Done: func(errno int32) { answer <- errno }})
	n.ublk.mu.Lock()
	n.ublk.busy[100] = []ublk.Holder{{PID: 42, Comm: "dd", How: "open"}}
	n.ublk.mu.Unlock()
	if r := n.Secondary(ctx, "r", false); r.Code != genl.SSDeviceInUse {
		t.Errorf("secondary: %+v", r)
	}
	select {
	case errno := <-answer:
		t.Fatalf("the write ended with errno %d while I/O is suspended", errno)
	default:
	}
	must(t, "secondary --force", n.Secondary(ctx, "r", true))
	select {
	case errno := <-answer:
		if errno != int32(unix.EIO) {
			t.Errorf("errno %d", errno)
		}
	case <-time.After(timeout):
		t.Fatal("the write is not answered")
	}
	if now := n.live(100); now.info.SrvFlags == d.info.SrvFlags || now.readOnly { // A new device means that the old users have gone.
		t.Error("the block device is the same, or read-only")
	}
	if info := n.Snapshot()[0].Info; info.Role != genl.RoleSecondary || info.FailIO { // There is a new device, so I/O no longer fails.
		t.Errorf("%+v", info)
	}
	must(t, "resume-io", n.ResumeIO(ctx, 100))
	must(t, "primary", n.Primary(ctx, "r", false))
	if err := n.live(100).queue.Write(0, make([]byte, 4096), false); err != nil {
		t.Error(err)
	}
	if n.Snapshot()[0].Info.FailIO {
		t.Error("I/O fails after a promotion")
	}
}

// A write that waits for resume-io still waits after the daemon has been replaced twice.
func TestSuspendedRestart(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	must(t, "primary", n.Primary(ctx, "r", false))
	must(t, "suspend-io", n.SuspendIO(ctx, 100, genl.SuspendIOParms{}))
	answer := make(chan int32, 1)
	n.live(100).queue.Go(&enginetest.Call{Op: replication.OpWrite, Sector: 0, Data: make([]byte, 4096), Done: func(errno int32) { answer <- errno }})
	for range 2 {
		q := n.live(100).queue
		n.stop()
		n.restart()
		for _, c := range q.Left() {
			n.live(100).queue.Go(c)
		}
		if !n.Snapshot()[0].Info.Susp {
			t.Error("not suspended any more")
		}
	}
	select {
	case errno := <-answer:
		t.Fatalf("the write ended with errno %d while I/O is suspended", errno)
	default:
	}
	must(t, "resume-io", n.ResumeIO(ctx, 100))
	select {
	case errno := <-answer:
		if errno != 0 {
			t.Errorf("the write ended with errno %d", errno)
		}
	case <-time.After(timeout):
		t.Fatal("the write is not answered")
	}
	n.stop()
	n.restart()
	n.live(100)
	if n.Snapshot()[0].Info.Susp {
		t.Error("suspended again")
	}
}
