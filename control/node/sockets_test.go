package node

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uring"
)

// qemu runs commands of qemu-io on the volume behind the node's socket.
func (n *testNode) qemu(commands ...string) {
	n.t.Helper()
	args := []string{"-f", "raw", "nbd+unix:///?socket=" + n.runPath("nbd", "100.sock")}
	for _, c := range commands {
		args = append(args, "-c", c)
	}
	out, err := exec.Command("qemu-io", args...).CombinedOutput()
	if err != nil || bytes.Contains(out, []byte("failed")) {
		n.t.Fatalf("qemu-io %q: %v\n%s", commands, err, out)
	}
}

// A Primary without ublk serves its volume by a socket. What the clients wrote is on both disks, even
// after an engine has died and the daemon has been replaced.
func TestSockets(t *testing.T) {
	a, b := newTestNode(t, 0), newTestNode(t, 1)
	a.sockets, a.grace = true, timeout
	a.cfg.testDriver = a.openSockets
	pa, pb := tcptest.Addr(t), tcptest.Addr(t)
	a.up(pa, pb)
	b.up(pb, pa)
	a.await("connection", established)
	ctx := context.Background()
	must(t, "new-current-uuid", a.NewCurrentUUID(ctx, 100, genl.NewCUUIDParms{ClearBitmap: true}))
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	promoted := a.Primary(ctx, "r", false)
	must(t, "primary", promoted)
	if len(promoted.Info) != 1 || !strings.Contains(promoted.Info[0], "socket="+a.runPath("nbd", "100.sock")) {
		t.Errorf("primary does not say where the volume is: %q", promoted.Info)
	}
	a.qemu("write -P 1 0 3M", "write -f -P 2 64k 64k", "write -z 1M 512k", "discard 2M 512k", "flush", "read -P 2 64k 64k")

	a.killEngine(ctx)
	a.qemu("read -P 1 0 64k", "write -P 3 4M 1M")

	load := exec.Command("fio", "--name=load", "--ioengine=nbd", "--uri=nbd+unix:///?socket="+a.runPath("nbd", "100.sock"),
		"--rw=randwrite", "--bs=4k", "--iodepth=16", "--offset=8M", "--size=8M", "--time_based", "--runtime=3", "--verify=crc32c", "--verify_fatal=1", "--verify_state_save=0")
	said, err := load.StdoutPipe()
	noError(t, err, load.Start())
	a.awaitClient()
	for range 3 {
		a.stop()
		a.restart()
		noError(t, a.AwaitRecovery(ctx))
	}
	report, err := io.ReadAll(said)
	noError(t, err)
	if load.Wait() != nil {
		t.Fatalf("a client noticed that the daemon was replaced:\n%s", report)
	}
	a.qemu("read -P 3 4M 1M", "write -P 4 5M 1M")
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)

	user, in := a.holdOpen(a.runPath("nbd", "100.sock"))
	if !a.Snapshot()[0].Devices[0].Info.IsOpen {
		t.Error("a volume with a client is not open")
	}
	res := a.Secondary(ctx, "r", false)
	if res.Code != genl.SSDeviceInUse || len(res.Info) != 1 || !strings.Contains(res.Info[0], "opened by qemu-io (pid ") {
		t.Errorf("secondary while a client is there: %v %v", res.Code, res.Info)
	}
	noError(t, in.Close(), user.Wait())
	must(t, "secondary", a.Secondary(ctx, "r", false))
	if _, err := os.Stat(a.runPath("nbd", "100.sock")); err != nil {
		t.Errorf("the socket of a Secondary: %v", err)
	}
	d, peers := a.data(), b.data()
	if !bytes.Equal(d[:3<<20], peers[:3<<20]) || !bytes.Equal(d[4<<20:6<<20], peers[4<<20:6<<20]) { // The initial sync was skipped.
		t.Error("the disks differ")
	}
	if d[0] != 1 || d[64<<10] != 2 || d[4<<20] != 3 || d[5<<20] != 4 || !slices.Equal(d[1<<20:][:512<<10], make([]byte, 512<<10)) {
		t.Error("what was written is not on the disk")
	}
}

// killEngine crashes the resource's engine, and waits for the next one.
func (n *testNode) killEngine(ctx context.Context) {
	n.t.Helper()
	r := n.find("r")
	old := r.currentEngine()
	err := old.AttachQueue(ctx, 7, func(*uring.Ring, engine.QueueEvents) (engine.Queue, error) { panic("a test's") })
	if err == nil {
		n.t.Fatal("the engine lives")
	}
	for end := time.Now().Add(timeout); r.currentEngine() == old; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			n.t.Fatal("no other engine")
		}
	}
	noError(n.t, n.AwaitRecovery(ctx))
}

// holdOpen starts a qemu-io that takes commands from in. It waits for the prompt of qemu-io, because the
// server already counts a client, and events report it, during its handshake.
func (n *testNode) holdOpen(socket string) (user *exec.Cmd, in io.WriteCloser) {
	n.t.Helper()
	user = exec.CommandContext(n.t.Context(), "qemu-io", "-f", "raw", "nbd+unix:///?socket="+socket)
	in, err := user.StdinPipe()
	noError(n.t, err)
	out, err := user.StdoutPipe()
	noError(n.t, err, user.Start())
	if said, err := bufio.NewReader(out).ReadString('>'); err != nil {
		n.t.Fatalf("qemu-io gives no prompt: %q, %v", said, err)
	}
	return user, in
}

// awaitClient waits until the volume has a client, which may still be in its handshake.
func (n *testNode) awaitClient() {
	n.t.Helper()
	for end := time.Now().Add(timeout); len(n.Node.sockets().Clients(100)) == 0; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			n.t.Fatal("nobody uses the volume")
		}
	}
}

// listSockets writes the file that says which volumes are sockets.
func (n *testNode) listSockets(text string) {
	n.t.Helper()
	n.listed, n.cfg.Sockets = text, filepath.Join(n.dir, "sockets.conf")
	noError(n.t, os.WriteFile(n.cfg.Sockets, []byte(text), 0o600))
	n.cfg.testDriver = func(context.Context) (frontend.Driver, error) { return n.withSockets(n.ublk) }
}

// A volume is a socket if the file lists it, and a block device otherwise. It is never both.
func TestSocketOrBlockDevice(t *testing.T) {
	n := newTestNode(t, 0)
	n.listSockets("other mode=nonsense\nr/0 mode=0600 owner=0 # for a virtual machine\n* mode=0666\n")
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	ctx := context.Background()
	promoted := n.Primary(ctx, "r", true)
	must(t, "primary", promoted)
	if len(promoted.Info) != 1 || !strings.HasPrefix(promoted.Info[0], "Volume 0 is at nbd+unix:///?socket=") {
		t.Errorf("primary says %q", promoted.Info)
	}
	link := n.runPath("nbd", "by-res", "r", "0")
	if info, err := os.Stat(link); err != nil || info.Mode() != os.ModeSocket|0o600 || n.ublk.count() != 0 {
		t.Errorf("socket: %v %v, block devices: %d", info, err, n.ublk.count())
	}
	if got := n.Snapshot()[0].Devices[0].Stats.Socket; got != n.runPath("nbd", "100.sock") {
		t.Errorf("status says %q", got)
	}
	n.qemu("write -P 1 0 1M")

	// Events report the difference between two samples, so a close and an open between two samples cause
	// none.
	n.await("close", func(d genl.DeviceInfo, _ genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool { return !d.IsOpen })
	n.Published("r", func() {})
	opened := make(chan bool, 1000)
	n.Subscribe(func(batch []control.Event) {
		for _, ev := range batch {
			if d := ev.Device; d != nil && ev.Type == genl.NotifyChange {
				opened <- d.Info.IsOpen
			}
		}
	})
	user, in := n.holdOpen(link)
	is := func(want bool) {
		t.Helper()
		for {
			select {
			case got := <-opened:
				if got == want {
					return
				}
			case <-time.After(timeout):
				t.Fatalf("no event says open:%v", want)
			}
		}
	}
	is(true)
	n.stop()
	n.restart()
	noError(t, n.AwaitRecovery(ctx))
	if res := n.Secondary(ctx, "r", false); res.Code != genl.SSDeviceInUse {
		t.Errorf("secondary while a client is there: %v", res)
	}
	_, err := io.WriteString(in, "read -P 1 0 1M\n")
	noError(t, err, in.Close(), user.Wait())

	n.down()
	if left, _ := filepath.Glob(n.runPath("nbd", "*")); len(left) != 1 || len(left) == 1 && filepath.Base(left[0]) != "by-res" {
		t.Errorf("left behind: %q", left)
	}
	n.listSockets("other\n")
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	must(t, "primary", n.Primary(ctx, "r", false))
	if n.ublk.count() != 1 || n.exists("nbd", "100.sock") {
		t.Errorf("%d block devices, or a socket", n.ublk.count())
	}
	n.ublk.mu.Lock()
	n.ublk.busy = map[int][]ublk.Holder{100: {{PID: 1, Comm: "mount", How: "open"}}}
	n.ublk.mu.Unlock()
	if res := n.Secondary(ctx, "r", false); res.Code != genl.SSDeviceInUse {
		t.Errorf("secondary while the block device is open: %v", res)
	}
	n.ublk.mu.Lock()
	n.ublk.busy = nil
	n.ublk.mu.Unlock()
	n.down()

	n.listSockets("# comment\nr group=no-such-group\n")
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	if res := n.Primary(ctx, "r", false); res.Succeeded() || !strings.Contains(strings.Join(res.Info, " "), "sockets.conf:2: ") {
		t.Errorf("a group that there isn't: %v %v", res.Code, res.Info)
	}
}

// A daemon that knows no sockets runs in between, and makes a block device of the volume. The daemon after
// it disconnects the clients that were kept, so that nothing writes past the block device.
func TestSocketBecomesBlockDevice(t *testing.T) {
	n := newTestNode(t, 0)
	n.listSockets("r\n")
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	ctx := context.Background()
	must(t, "primary", n.Primary(ctx, "r", true))
	user, in := n.holdOpen(n.runPath("nbd", "100.sock"))
	n.stop()

	n.listed = ""
	n.restart()
	noError(t, n.AwaitRecovery(ctx))
	n.live(100)
	n.stop()

	n.listed = "r\n"
	n.restart()
	noError(t, n.AwaitRecovery(ctx))
	n.live(100)
	if n.exists("nbd", "100.sock") || n.exists("nbd", "by-res", "r") {
		t.Error("there is a socket beside the block device")
	}
	_, err := io.WriteString(in, "write 0 4k\n")
	noError(t, err, in.Close())
	if user.Wait() == nil {
		t.Error("a client of before writes beside the block device")
	}
}
