package node

import (
	"bytes"
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
)

func TestDeviceLastsAsItsMinor(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	tag := n.live(100).info.SrvFlags
	must(t, "primary", n.Primary(ctx, "r", false))
	d := n.live(100)
	if want := uint32(uapi.AttrVolatileCache | uapi.AttrFUA); d.param.Basic.Attrs&want != want {
		t.Errorf("attributes %#x", d.param.Basic.Attrs)
	}
	text := bytes.Repeat([]byte("urbd"), 1024)
	back := make([]byte, len(text))
	if err := d.queue.Write(8, text, true); err != nil {
		t.Fatal(err)
	}
	if err := d.queue.Read(8, back); err != nil || !bytes.Equal(text, back) {
		t.Errorf("read back: %v, %.8q", err, back)
	}
	if !n.exists("dev", "ublkb100") || !n.exists("minors", "100") {
		t.Error("files are missing")
	}
	if !n.registered(100) {
		t.Error("the disk is not registered")
	}
	must(t, "secondary", n.Secondary(ctx, "r", false))
	must(t, "detach", n.Detach(ctx, 100, genl.DetachParms{}))
	if n.exists("minors", "100") {
		t.Error("the minor's file is left")
	}
	if n.live(100).info.SrvFlags != tag {
		t.Error("the device was replaced")
	}
	must(t, "del-minor", n.DelMinor(ctx, 100))
	if !n.noDevice() || n.ublk.held != 0 {
		t.Error("something is left of the block device")
	}
}

// Each step of making a block device fails in turn. Nothing is left of the device, and the resource stays
// Secondary.
func TestNoDevice(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	for _, step := range []string{"set-params", "open", "start", "went-live"} {
		n.change(ctx, "r", func(*resource) control.Result { // The admin lock keeps this from happening in the middle of an attempt.
			n.ublk.change(func() { n.ublk.broken = step })
			return control.OK()
		})
		must(t, "secondary --force", n.Secondary(ctx, "r", true)) // This removes the device.
		if r := n.Primary(ctx, "r", false); r.Succeeded() {
			t.Errorf("%s: promotion succeeded", step)
		}
		if !n.noDevice() {
			t.Errorf("%s: something is left", step)
		}
		if role := n.Snapshot()[0].Info.Role; role != genl.RoleSecondary {
			t.Errorf("%s: %v", step, role)
		}
	}
	n.ublk.change(func() { n.ublk.broken = "" })
	must(t, "primary", n.Primary(ctx, "r", false))
	n.live(100)
}

func TestDemotionRefused(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	must(t, "primary", n.Primary(ctx, "r", false))
	n.ublk.mu.Lock()
	n.ublk.busy[100] = []ublk.Holder{{PID: 42, Comm: "mount", How: "mounted on /srv", Since: time.Unix(1e9, 0)}, {PID: 7, Comm: "dd", How: "open"}}
	n.ublk.mu.Unlock()
	if !n.Snapshot()[0].Devices[0].Info.IsOpen {
		t.Error("status does not say that the volume is open")
	}
	r := n.Secondary(ctx, "r", false)
	if r.Code != genl.SSDeviceInUse || len(r.Info) != 2 {
		t.Fatalf("%+v", r)
	}
	for _, line := range r.Info {
		if !regexp.MustCompile(`^(.*) opened by (.*) \(pid (\d*)\)`).MatchString(line) {
			t.Errorf("%q", line)
		}
	}
	if want := "/dev/ublkb100 opened by mount (pid 42) at 2001-09-09 01:46:40.000, mounted on /srv"; r.Info[0] != want {
		t.Errorf("%q, want %q", r.Info[0], want)
	}
	n.live(100)
	n.ublk.mu.Lock()
	delete(n.ublk.busy, 100)
	n.ublk.mu.Unlock()
	if n.Snapshot()[0].Devices[0].Info.IsOpen {
		t.Error("status says that the volume is open")
	}
	n.ublk.failOnce("stop")
	if r := n.DelMinor(ctx, 100); r.Succeeded() || n.ublk.held != 0 {
		t.Errorf("%+v, %d claims are left", r, n.ublk.held)
	}
	n.live(100)
	must(t, "secondary", n.Secondary(ctx, "r", false))
}

// A promotion of two volumes succeeds for both or for neither.
func TestSecondVolumeFails(t *testing.T) {
	n := loneNode(t)
	ctx := context.Background()
	must(t, "new-minor", n.NewMinor(ctx, "r", 101, 1, controltest.NewDeviceConf()))
	if r := n.Primary(ctx, "r", false); r.Succeeded() { // The new volume is Diskless, and has no data.
		t.Errorf("%+v", r)
	}
	must(t, "del-minor", n.DelMinor(ctx, 101))
	other := newTestNode(t, 0)
	must(t, "new-minor", n.NewMinor(ctx, "r", 101, 1, controltest.NewDeviceConf()))
	c := controltest.NewDiskConf()
	c.BackingDev, c.MetaDev, c.MetaDevIdx = other.file, other.file, genl.MetaInternal
	n.ublk.mu.Lock()
	n.ublk.devs[101] = &fakeDevice{} // This device belongs to another server.
	n.ublk.mu.Unlock()
	must(t, "attach", n.Attach(ctx, 101, c))
	if r := n.Primary(ctx, "r", true); r.Succeeded() {
		t.Errorf("%+v", r)
	}
	if n.ublk.device(101) == nil || n.Snapshot()[0].Info.Role != genl.RoleSecondary {
		t.Error("half promoted, or took what is not ours")
	}
}

// A request crashes one engine after the other. Each new engine takes the device over, until the resource
// is given up. The next daemon serves it again.
func TestEngineDies(t *testing.T) {
	t.Parallel()
	n := loneNode(t)
	must(t, "primary", n.Primary(context.Background(), "r", false))
	r := n.find("r")
	for death := range maxCrashes {
		d := n.live(100)
		before := r.currentEngine()
		n.ublk.mu.Lock()
		n.ublk.devs[100].kill = true
		n.ublk.mu.Unlock()
		d.queue.Go(&enginetest.Call{Op: replication.OpRead, Sector: 0, Data: make([]byte, 4096), Done: func(int32) {}})
		<-before.Dead()
		n.Snapshot() // It has to answer while there is no engine.
		if death == maxCrashes-1 {
			break
		}
	}
	time.Sleep(50 * time.Millisecond)
	if d := n.ublk.device(100); d.info.State != uapi.DevQuiesced {
		t.Errorf("state %d", d.info.State)
	}
	n.stop()
	n.start()
	if err := n.Recover(context.Background()); err != nil {
		t.Fatal(err)
	}
	if err := n.live(100).queue.Write(0, make([]byte, 4096), false); err != nil {
		t.Error(err)
	}
}

// A device is taken over although the driver still reports it as live after its server has gone.
func TestDriverIsSlow(t *testing.T) {
	t.Parallel()
	n := loneNode(t)
	must(t, "primary", n.Primary(context.Background(), "r", false))
	d, before := n.live(100), n.find("r").currentEngine()
	n.ublk.mu.Lock()
	n.ublk.slow, n.ublk.devs[100].kill = true, true
	n.ublk.mu.Unlock()
	d.queue.Go(&enginetest.Call{Op: replication.OpRead, Data: make([]byte, 4096), Done: func(int32) {}})
	<-before.Dead()
	if err := n.live(100).queue.Write(0, make([]byte, 4096), false); err != nil {
		t.Error(err)
	}
}

// If no block device can be made, a forced promotion leaves the disk Inconsistent and the meta data
// unchanged.
func TestFailedPromotionChangesNothing(t *testing.T) {
	ctx := context.Background()
	for command, code := range map[string]genl.RetCode{"add": genl.ErrMinorOrVolumeExists, "set-params": genl.ErrInvalidRequest, "open": genl.ErrInvalidRequest} {
		n := newTestNode(t, 0)
		n.ublk.broken = command
		if command == "add" {
			n.ublk.devs[100] = &fakeDevice{} // This device belongs to another server.
		}
		n.up(tcptest.Addr(t), tcptest.Addr(t))
		before, err := os.ReadFile(n.file)
		noError(t, err)
		r := n.Primary(ctx, "r", true)
		if text := strings.Join(r.Info, "\n"); r.Code != code || !strings.Contains(text, "no block device") {
			t.Errorf("%s fails: %v %q", command, r.Code, text)
		}
		s := n.Snapshot()[0]
		if s.Info.Role != genl.RoleSecondary || s.Devices[0].Info.DiskState != genl.Inconsistent || command != "add" && !n.noDevice() {
			t.Errorf("%s fails: %v, %v, %d devices", command, s.Info.Role, s.Devices[0].Info.DiskState, n.ublk.count())
		}
		if after, err := os.ReadFile(n.file); err != nil || !bytes.Equal(after, before) {
			t.Errorf("%s fails: %v, the meta data have changed", command, err)
		}
		n.ublk.change(func() {
			n.ublk.broken = ""
			if command == "add" {
				delete(n.ublk.devs, 100)
			}
		})
		n.live(100) // The daemon makes the device without another command.
		must(t, "primary --force", n.Primary(ctx, "r", true))
	}
}

// After a refused promotion the device is still read-only, so the page cache accepts no write that would
// be lost.
func TestRefusedPromotionLeavesReadOnly(t *testing.T) {
	n := newTestNode(t, 0)
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	if r := n.Primary(context.Background(), "r", false); r.Code != genl.SSNoUpToDateDisk {
		t.Errorf("%+v", r)
	}
	if !n.live(100).readOnly {
		t.Error("the block device is writable")
	}
}

// The return code says what kind of failure kept a device from being made, and the text names the real
// error.
func TestNoDeviceCode(t *testing.T) {
	for err, code := range map[error]genl.RetCode{unix.ENOMEM: genl.ErrNoMem, unix.EPERM: genl.ErrPerm, unix.EIO: genl.ErrInvalidRequest} {
		if r := noDeviceResult(err); r.Code != code || !strings.Contains(r.Info[0], err.Error()) {
			t.Errorf("%v: %+v", err, r)
		}
	}
}

// mkfs.xfs and LUKS take their sector from the physical block, and a checksum covers 4 KiB.
func TestPhysicalBlock(t *testing.T) {
	for lower, want := range map[uint32]uint32{0: 4096, 512: 4096, 4096: 4096, 16384: 16384} {
		l := deviceLimits(&control.DeviceConf{}, &replication.QueueLimits{LogicalBlock: 512, PhysicalBlock: lower})
		if l.PhysicalBlock != want || l.LogicalBlock != 512 {
			t.Errorf("above physical blocks of %d bytes the device has %+v", lower, l)
		}
	}
	of05, fresh := geometry{Size: 8, LogicalBlock: 512, PhysicalBlock: 512}, geometry{Size: 8, LogicalBlock: 512, PhysicalBlock: 4096}
	if !of05.suits(fresh) {
		t.Error("an upgrade would replace a device")
	}
}
