package node

import (
	"bufio"
	"bytes"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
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
		"nor is anybody after an upgrade":   {hasNoDaemon: true, peerIsIdle: true},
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
			if c.hasNoDaemon {
				a.stop()
			}
			a.keepOpen(100)
			if c.reads {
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
				noError(t, a.AwaitRecovery(ctx))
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
				noError(t, a.AwaitRecovery(ctx))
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
			a.ublk.change(func() { // The namespace of udevd has a copy of each mount, which may outlast the original.
				a.ublk.busy[100] = []ublk.Holder{{PID: 8, Comm: "mount", How: "open"}, {PID: 9, Comm: "systemd-udevd", How: "mounted on /mnt"}}
			})
			if res := a.Primary(ctx, "r", false); res.Code != genl.SSDeviceInUse {
				t.Fatalf("primary beside a mount in the namespace of udevd: %+v", res)
			}
			a.ublk.change(func() { clear(a.ublk.busy) })
			must(t, "primary after the last close", a.Primary(ctx, "r", false))
		})
	}
}

// keepOpen gives a block device a user.
func (n *testNode) keepOpen(id int) {
	n.ublk.change(func() { n.ublk.busy[id] = []ublk.Holder{{PID: 7, Comm: "viewer", How: "open"}} })
}

// writeAlone has the second node of a pair write to a device while it is cut off, and connects it again.
func (n *testNode) writeAlone(id int) {
	n.t.Helper()
	ctx := n.t.Context()
	must(n.t, "disconnect", n.Disconnect(ctx, n.peer(), true))
	must(n.t, "primary", n.Primary(ctx, "r", true))
	noError(n.t, n.live(id).queue.Write(0, bytes.Repeat([]byte{7}, 4096), true))
	must(n.t, "secondary", n.Secondary(ctx, "r", false))
	must(n.t, "connect", n.Connect(ctx, n.peer(), genl.ConnectParms{}))
}

// addAbsentClient makes a pair a cluster, whose third node has no disk and never answers.
func (n *testNode) addAbsentClient() {
	n.t.Helper()
	ctx, absent, conf := n.t.Context(), control.Peer{Resource: "r", NodeID: 2}, control.NewPeerDeviceConf()
	conf.Bitmap = false
	must(n.t, "new-peer", n.NewPeer(ctx, absent, controltest.NewNetConf()))
	for _, v := range n.find("r").volumeList() {
		must(n.t, "peer-device-options", n.PeerDeviceOpts(ctx, control.PeerVolume{Peer: absent, Volume: v.number}, conf))
	}
	must(n.t, "new-path", n.NewPath(ctx, absent, control.Path{MyAddr: genl.Addr{AddrPort: tcptest.Addr(n.t)}, PeerAddr: genl.Addr{AddrPort: tcptest.Addr(n.t)}}))
	must(n.t, "connect", n.Connect(ctx, absent, genl.ConnectParms{}))
}

// A volume that has never had data has not changed below anybody.
func TestUserOfBlankVolumeIsNotStale(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 0)
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	n.live(100)
	n.stop()
	n.keepOpen(100)
	n.restart()
	noError(t, n.AwaitRecovery(t.Context()))
	must(t, "primary --force", n.Primary(t.Context(), "r", true))
}

// A volume that is added while another one is open is guarded too. In a cluster only the volume that is written gets a
// new generation.
func TestStaleUserOfAddedVolume(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	a, b := syncedPair(t)
	must(t, "secondary", a.Secondary(ctx, "r", false))
	a.keepOpen(100)
	noError(t, a.live(100).queue.Read(0, make([]byte, 4096)))
	for _, n := range []*testNode{a, b} {
		c, file := controltest.NewDiskConf(), n.secondDisk()
		c.BackingDev, c.MetaDev, c.MetaDevIdx = file, file, genl.MetaInternal
		must(t, "new-minor", n.NewMinor(ctx, "r", 200+n.id, 1, controltest.NewDeviceConf()))
		must(t, "attach", n.Attach(ctx, 200+n.id, c))
	}
	awaitBoth := func(disk genl.Disk) {
		for _, n := range []*testNode{a, b} {
			n.awaitVolume(1, "connected", func(p genl.PeerDeviceInfo) bool { return p.ReplState == genl.Established && p.DiskState == disk })
		}
	}
	awaitBoth(genl.Inconsistent)
	must(t, "new-current-uuid", a.NewCurrentUUID(ctx, 200, genl.NewCUUIDParms{ClearBitmap: true}))
	awaitBoth(genl.UpToDate)
	a.addAbsentClient()
	b.addAbsentClient()
	a.keepOpen(200)
	noError(t, a.live(200).queue.Read(0, make([]byte, 4096)))
	if a.find("r").status().Staleness != replication.NotStale {
		t.Fatal("the new volume has made the users stale")
	}

	b.writeAlone(201)
	awaitBoth(genl.UpToDate)
	a.await("the peer", bothSecondary)
	if a.live(200).queue.Write(0, make([]byte, 4096), true) == nil {
		t.Error("the stale user has undone the peer's write")
	}
}

// A daemon that ends while it still waits for an absent peer leaves word that a resync has run below the users.
func TestStaleUserOutlastsTwoDaemons(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	a, b := syncedPair(t)
	must(t, "secondary", a.Secondary(ctx, "r", false))
	a.addAbsentClient()
	b.addAbsentClient()
	old := a.find("r")
	a.stop()
	old.conns[1].absentAt = 0 // As after a crash, the next daemon does not know that the client was absent.
	noError(t, old.writeRecord())
	a.keepOpen(100)
	b.writeAlone(101)
	a.restart()
	a.await("the peer", bothSecondary)
	a.find("r").refresh(nil)
	if a.find("r").isServing() {
		t.Fatal("the daemon does not wait for the absent peer")
	}
	a.stop()
	a.restart()
	if a.find("r").status().Staleness == replication.NotStale {
		t.Error("the users are not stale any more")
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
	noError(t, err, err2)
	if !strings.Contains(line, "read 4096/4096") {
		t.Fatalf("the reader says %q", line)
	}

	b.writeAlone(101)
	a.await("the peer", bothSecondary)
	said, err := exec.Command("qemu-io", "-f", "raw", "-c", "write 0 4k", "nbd+unix:///"+socket).CombinedOutput()
	if err == nil || !bytes.Contains(said, []byte("another node may have written")) || !bytes.Contains(said, []byte("opened by qemu-io")) {
		t.Errorf("a writer beside the stale client: %v, %s", err, said)
	}
	noError(t, commands.Close(), reader.Wait())
	a.qemu("read -P 7 0 4k", "write 0 4k")
}
