package node

import (
	"bufio"
	"bytes"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/ublk"
)

func bothSecondary(d genl.DeviceInfo, c genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
	return c.Role == genl.RoleSecondary && p.DiskState == genl.UpToDate && established(d, c, p) && (d.DiskState == genl.UpToDate || d.DiskState == genl.Diskless)
}

// A user keeps a device of a open while b is cut off. If b writes meanwhile, nothing promotes a until that user has gone.
func TestStaleUser(t *testing.T) {
	t.Parallel()
	theirs, ours := bytes.Repeat([]byte{'b'}, 4096), bytes.Repeat([]byte{'a'}, 4096)
	for name, c := range map[string]struct{ reads, isDiskless, hasNoDaemon, restartsAfter, peerStays, peerIsIdle bool }{
		"a reader":                          {reads: true},
		"dirty pages without a read":        {},
		"a node without a disk":             {reads: true, isDiskless: true},
		"no daemon runs":                    {hasNoDaemon: true},
		"the daemon is replaced":            {reads: true, restartsAfter: true},
		"the peer writes after they meet":   {reads: true, peerStays: true},
		"nobody writes, so nobody is stale": {reads: true, peerIsIdle: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			a, b := syncedPair(t)
			must(t, "secondary", a.Secondary(ctx, "r", false))
			if c.isDiskless {
				must(t, "detach", a.Detach(ctx, 100, genl.DetachParms{}))
			}
			b.await("a Secondary", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
				return c.Role == genl.RoleSecondary
			})
			open := func() {
				a.ublk.change(func() { a.ublk.busy[100] = []ublk.Holder{{PID: 7, Comm: "viewer", How: "open"}} })
			}
			if c.hasNoDaemon {
				a.stop()
			}
			if open(); c.reads {
				noError(t, a.live(100).queue.Read(0, make([]byte, 4096)))
			} else if !c.hasNoDaemon {
				a.find("r").reconcileOnce()
			}

			must(t, "disconnect", b.Disconnect(ctx, b.peer(), true))
			if !c.peerIsIdle {
				must(t, "primary", b.Primary(ctx, "r", true))
			}
			writeAndDemote := func() {
				noError(t, b.live(101).queue.Write(0, theirs, true))
				must(t, "secondary", b.Secondary(ctx, "r", false))
			}
			if !c.peerIsIdle && !c.peerStays {
				writeAndDemote()
			}
			must(t, "connect", b.Connect(ctx, b.peer(), genl.ConnectParms{}))
			if c.hasNoDaemon {
				a.restart()
				noError(t, a.Settle(ctx))
			}
			if c.peerStays {
				b.await("the peer", upToDate)
				writeAndDemote()
			}
			a.await("the peer", bothSecondary)
			if c.restartsAfter {
				a.find("r").reconcileOnce()
				a.stop()
				a.restart()
				noError(t, a.Settle(ctx))
				a.await("the peer", bothSecondary)
			}
			if c.peerIsIdle {
				noError(t, a.live(100).queue.Write(0, ours, true))
				a.ublk.change(func() { clear(a.ublk.busy) })
				return
			}

			if a.live(100).queue.Write(0, ours, true) == nil || !bytes.HasPrefix(b.data(), theirs) {
				t.Fatal("the stale user has undone the peer's write")
			}
			for _, force := range []bool{false, true} {
				if res := a.Primary(ctx, "r", force); res.Code != genl.SSDeviceInUse || !strings.Contains(strings.Join(res.Info, " "), "viewer") {
					t.Errorf("primary, with force %v: %+v", force, res)
				}
			}
			if who := a.Examine("r")[0].Facts.StaleUsers; !strings.Contains(who, "viewer") {
				t.Errorf("the facts name %q", who)
			}
			got := make([]byte, 4096)
			if err := a.live(100).queue.Read(0, got); err != nil || !bytes.Equal(got, theirs) {
				t.Errorf("a read gives %.4q, %v", got, err)
			}
			a.ublk.change(func() { clear(a.ublk.busy) })
			must(t, "primary after the last close", a.Primary(ctx, "r", false))
		})
	}
}

// A client that reads a socket while the peer writes keeps every writer out. The next writer is served as soon as it has gone.
func TestStaleClient(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	a, b := newTestNode(t, 0), newTestNode(t, 1)
	a.sockets, a.cfg.testDriver = true, a.openSockets
	pa, pb := tcptest.Addr(t), tcptest.Addr(t)
	a.up(pa, pb)
	b.up(pb, pa)
	a.await("connection", established)
	b.await("connection", established)
	must(t, "new-current-uuid", a.NewCurrentUUID(ctx, 100, genl.NewCUUIDParms{ClearBitmap: true}))
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)

	socket := "?socket=" + a.Node.sockets().Path(100)
	reader := exec.CommandContext(ctx, "qemu-io", "-r", "-f", "raw", "nbd+unix:///read-only"+socket)
	commands, err := reader.StdinPipe()
	answers, err2 := reader.StdoutPipe()
	noError(t, err, err2, reader.Start())
	_, err = io.WriteString(commands, "read 0 4k\n")
	line, err2 := bufio.NewReader(answers).ReadString('\n')
	if noError(t, err, err2); !strings.Contains(line, "read 4096/4096") {
		t.Fatalf("the reader says %q", line)
	}

	must(t, "disconnect", b.Disconnect(ctx, b.peer(), true))
	must(t, "primary", b.Primary(ctx, "r", true))
	noError(t, b.live(101).queue.Write(0, bytes.Repeat([]byte{7}, 4096), true))
	must(t, "secondary", b.Secondary(ctx, "r", false))
	must(t, "connect", b.Connect(ctx, b.peer(), genl.ConnectParms{}))
	a.await("the peer", bothSecondary)
	said, err := exec.Command("qemu-io", "-f", "raw", "-c", "write 0 4k", "nbd+unix:///"+socket).CombinedOutput()
	if err == nil || !bytes.Contains(said, []byte("another node has written")) || !bytes.Contains(said, []byte("opened by qemu-io")) {
		t.Errorf("a writer beside the stale client: %v, %s", err, said)
	}
	noError(t, commands.Close(), reader.Wait())
	a.qemu("read -P 7 0 4k", "write 0 4k")
}
