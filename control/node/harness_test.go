package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/control/node/bind/bindtest"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/internal/proc/hold"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"github.com/urbd/urbd/ublk/uapi"
)

// TestMain lets the test program also act as the daemon's socket holder.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == KeepSockets {
		if err := hold.Serve(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// testNode is a node with one resource on a file.
type testNode struct {
	*Node
	t    *testing.T
	dir  string
	file string
	id   uint32
	ublk *fakeUblk // It stands for the machine's driver, and so outlives the daemons.

	grace   time.Duration // Config.Grace. 0 means a short time, which suits a peer that is absent.
	sockets bool          // The machine has no ublk.
	listed  string        // The text of the file that says which volumes are sockets.
}

const testSize = 24 << 20

// timeout is how long tests wait for something that happens at once unless the machine is busy.
const timeout = 30 * time.Second

func init() { zerolog.TimeFieldFormat = zerolog.TimeFormatUnixMs }

func must(t *testing.T, what string, r control.Result) {
	t.Helper()
	if !r.Succeeded() {
		t.Fatalf("%s: %v %v", what, r.Code, r.Info)
	}
}

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func testLog(t *testing.T, name string) zerolog.Logger {
	if !testing.Verbose() {
		return zerolog.Nop()
	}
	w := zerolog.ConsoleWriter{Out: zerolog.NewTestWriter(t), NoColor: true, TimeFormat: "05.000"}
	return zerolog.New(w).With().Timestamp().Str("node", name).Logger()
}

// newTestNode makes a node whose disk is a file with fresh meta data.
func newTestNode(t *testing.T, id uint32) *testNode {
	dir := t.TempDir()
	file := filepath.Join(dir, "disk")
	if err := os.WriteFile(file, bytes.Repeat([]byte{byte(0xa0 + id)}, testSize), 0o600); err != nil {
		t.Fatal(err)
	}
	geometry := md.Shape{MaxPeers: 1, Ring: actlog.Ring{Stripes: 1, StripeBlocks: 8}, BytesPerBit: 4096}
	if err := bindtest.Create(bind.Location{Data: file, Placement: md.Internal}, md.V09, geometry); err != nil {
		t.Fatal(err)
	}
	n := &testNode{t: t, dir: dir, file: file, id: id, ublk: newFakeUblk()}
	n.start()
	t.Cleanup(n.stop)
	return n
}

// start makes a new Node, as a new daemon would. stop closes it.
func (n *testNode) start() {
	n.t.Helper()
	var err error
	n.Node, err = New(Config{RunDir: filepath.Join(n.dir, "run"), VarLib: filepath.Join(n.dir, "lib"), Self: os.Args[0], Grace: cmp.Or(n.grace, 50*time.Millisecond), Log: testLog(n.t, fmt.Sprint(n.id)),
		testDriver: func(context.Context) (frontend.Driver, error) { return n.ublk, nil }})
	if err != nil {
		n.t.Fatal(err)
	}
	if n.sockets {
		n.cfg.testDriver = n.openSockets
	}
	if n.listed != "" {
		n.listSockets(n.listed)
	}
}

func (n *testNode) stop() {
	if err := n.Close(); err != nil {
		n.t.Error(err)
	}
}

func (n *testNode) restart() {
	n.t.Helper()
	n.start()
	if err := n.Recover(context.Background()); err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) peer() control.Peer { return control.Peer{Resource: "r", NodeID: 1 - n.id} }

func (n *testNode) pv() control.PeerVolume { return control.PeerVolume{Peer: n.peer()} }

// up configures the resource as urbdadm up does.
func (n *testNode) up(mine, peers netip.AddrPort) {
	n.t.Helper()
	ctx := context.Background()
	o := controltest.NewResourceOpts()
	o.NodeID = n.id
	must(n.t, "new-resource", n.NewResource(ctx, "r", o))
	must(n.t, "new-minor", n.NewMinor(ctx, "r", 100+n.id, 0, controltest.NewDeviceConf()))
	must(n.t, "new-peer", n.NewPeer(ctx, n.peer(), controltest.NewNetConf()))
	must(n.t, "new-path", n.NewPath(ctx, n.peer(), control.Path{MyAddr: genl.Addr{AddrPort: mine}, PeerAddr: genl.Addr{AddrPort: peers}}))
	c := controltest.NewDiskConf()
	c.BackingDev, c.MetaDev, c.MetaDevIdx = n.file, n.file, genl.MetaInternal
	must(n.t, "attach", n.Attach(ctx, 100+n.id, c))
	must(n.t, "connect", n.Connect(ctx, n.peer(), genl.ConnectParms{}))
}

// down takes the resource apart as urbdsetup down does.
func (n *testNode) down() {
	n.t.Helper()
	ctx := context.Background()
	must(n.t, "secondary", n.Secondary(ctx, "r", false))
	if r := n.Disconnect(ctx, n.peer(), false); !r.Succeeded() && r.Code != genl.SSAlreadyStandalone {
		n.t.Fatalf("disconnect: %+v", r)
	}
	must(n.t, "detach", n.Detach(ctx, 100+n.id, genl.DetachParms{}))
	must(n.t, "del-minor", n.DelMinor(ctx, 100+n.id))
	must(n.t, "del-peer", n.DelPeer(ctx, n.peer()))
	must(n.t, "del-resource", n.DelResource(ctx, "r"))
	if locksOn(n.file) > 0 || n.exists("res", "r.json") || n.exists("notes", "r") || n.exists("minors", fmt.Sprint(100+n.id)) {
		n.t.Error("something is left after down")
	}
}

// loneNode returns a Secondary whose peer is absent, and whose disk has been forced UpToDate.
func loneNode(t *testing.T) *testNode {
	t.Helper()
	n := newTestNode(t, 0)
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	ctx := context.Background()
	must(t, "primary --force", n.Primary(ctx, "r", true))
	must(t, "secondary", n.Secondary(ctx, "r", false))
	return n
}

// syncedPair returns two nodes that are in sync. The first is Primary.
func syncedPair(t *testing.T) (a, b *testNode) {
	t.Helper()
	a, b = newTestNode(t, 0), newTestNode(t, 1)
	a.grace = timeout // The peer will come, however late.
	pa, pb := tcptest.Addr(t), tcptest.Addr(t)
	a.up(pa, pb)
	b.up(pb, pa)
	a.await("connection", established)
	b.await("connection", established)
	ctx := context.Background()
	must(t, "new-current-uuid", a.NewCurrentUUID(ctx, 100, genl.NewCUUIDParms{ClearBitmap: true}))
	a.await("UpToDate", upToDate)
	b.await("UpToDate", upToDate)
	must(t, "primary", a.Primary(ctx, "r", false))
	return a, b
}

// await waits until ok accepts the states of the first device, connection and peer device.
func (n *testNode) await(what string, ok func(d genl.DeviceInfo, c genl.ConnectionInfo, p genl.PeerDeviceInfo) bool) {
	n.t.Helper()
	deadline := time.Now().Add(timeout)
	for time.Now().Before(deadline) {
		r := n.Snapshot()[0]
		if ok(r.Devices[0].Info, r.Connections[0].Info, r.Connections[0].PeerDevices[0].Info) {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	r := n.Snapshot()[0]
	n.t.Fatalf("node %d: no %s: %+v %+v %+v", n.id, what, r.Devices[0].Info, r.Connections[0].Info, r.Connections[0].PeerDevices[0])
}

func upToDate(d genl.DeviceInfo, c genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
	return d.DiskState == genl.UpToDate && p.DiskState == genl.UpToDate && p.ReplState == genl.Established
}

func established(_ genl.DeviceInfo, _ genl.ConnectionInfo, p genl.PeerDeviceInfo) bool {
	return p.ReplState == genl.Established
}

func disconnected(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
	return c.State < genl.Connected
}

func standAlone(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
	return c.State == genl.StandAlone
}

// live waits until the block device of the minor is served.
func (n *testNode) live(minor int) *fakeDevice {
	n.t.Helper()
	for end := time.Now().Add(timeout); ; time.Sleep(5 * time.Millisecond) {
		if d := n.ublk.device(minor); d != nil && d.queue != nil && d.info.State == uapi.DevLive {
			return d
		}
		if time.Now().After(end) {
			n.t.Fatalf("no live block device: %+v", n.ublk.device(minor))
		}
	}
}

func (n *testNode) exists(parts ...string) bool {
	_, err := os.Stat(filepath.Join(append([]string{n.dir, "run"}, parts...)...))
	return err == nil
}

func (n *testNode) registered(minor uint32) bool {
	_, ok := n.registry.Disk(n.major, minor)
	return ok
}

// noDevice reports whether nothing is left of the block device. It looks between two attempts to make the
// device.
func (n *testNode) noDevice() (none bool) {
	n.change(context.Background(), "r", func(*resource) control.Result {
		none = n.ublk.count() == 0 && !n.exists("dev", "ublkb100") && !n.registered(100)
		return control.OK()
	})
	return none
}

// data returns the data area of the disk.
func (n *testNode) data() []byte {
	b, err := os.ReadFile(n.file)
	if err != nil {
		n.t.Fatal(err)
	}
	return b[:testSize-(1<<20)]
}

// setResyncRate sets a fixed resync rate for all volumes, in KiB/s.
func (n *testNode) setResyncRate(kib uint32) {
	conf := control.NewPeerDeviceConf()
	conf.ResyncRate, conf.CPlanAhead = kib, 0
	for _, p := range n.Snapshot()[0].Connections[0].PeerDevices {
		must(n.t, "peer-device-options", n.PeerDeviceOpts(context.Background(), control.PeerVolume{Peer: n.peer(), Volume: p.Volume}, conf))
	}
}
