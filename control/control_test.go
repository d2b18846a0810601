package control_test

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// tool is a client in the namespace of the test's daemon.
type tool struct {
	*testing.T
	fake *controltest.Fake
	c    *netlink.Client
}

func newTool(t *testing.T) *tool {
	f := &controltest.Fake{}
	controltest.Serve(t, f)
	c, err := netlink.Dial()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &tool{t, f, c}
}

// call sends a request about r0 and returns what the daemon thinks of it.
func (t *tool) call(cmd genl.Command, more ...func(*genl.Message, *genl.CfgContext)) control.Result {
	t.Helper()
	m, id := genl.NewMessage(cmd, genl.NoMinor, 0), genl.Named("r0")
	for _, f := range more {
		f(m, &id)
	}
	m.PutContext(id)
	reply, err := t.c.Do(m)
	if err != nil {
		t.Fatalf("%v: %v", cmd, err)
	}
	if got, err := reply.Context(); err != nil || got != id {
		t.Errorf("%v: context came back as %+v, %v", cmd, got, err)
	}
	var info genl.CfgReply
	if _, err := reply.Get(&info); err != nil {
		t.Fatal(err)
	}
	return control.Result{Code: reply.Code(), Info: info.InfoText}
}

func (t *tool) want(code genl.RetCode, cmd genl.Command, more ...func(*genl.Message, *genl.CfgContext)) {
	t.Helper()
	if r := t.call(cmd, more...); r.Code != code {
		t.Errorf("%v: %d %v %q, want %d", cmd, r.Code, r.Code, r.Info, code)
	}
}

type part = func(*genl.Message, *genl.CfgContext)

func minor(n uint32) part { return func(m *genl.Message, _ *genl.CfgContext) { m.Minor = n } }
func volume(n uint32) part {
	return func(_ *genl.Message, id *genl.CfgContext) { id.Volume = n }
}
func peer(n uint32) part   { return func(_ *genl.Message, id *genl.CfgContext) { id.PeerNodeID = n } }
func named(n string) part  { return func(_ *genl.Message, id *genl.CfgContext) { id.ResourceName = n } }
func with(s genl.Set) part { return func(m *genl.Message, _ *genl.CfgContext) { m.Put(s) } }
func defaults(m *genl.Message, _ *genl.CfgContext) {
	m.Word |= genl.FlagSetDefaults
}
func fields(n genl.Nest, f ...genl.FieldValue) part {
	return func(m *genl.Message, _ *genl.CfgContext) { m.PutFields(n, f...) }
}

func path(local, remote string) part {
	return with(&genl.PathParms{
		MyAddr:   genl.Addr{AddrPort: netip.MustParseAddrPort(local)},
		PeerAddr: genl.Addr{AddrPort: netip.MustParseAddrPort(remote)},
	})
}

var disk = with(&control.DiskConf{BackingDev: "/dev/vg/r0", MetaDev: "/dev/vg/r0", MetaDevIdx: -1, ALExtents: 1237, ResyncAfter: -1})

// up makes r0 with volume 0 and a connection to peer 1.
func (t *tool) up() {
	t.Helper()
	t.want(genl.NoError, genl.CmdNewResource, fields(genl.NestResourceOpts, genl.FieldValue{Number: 4, Value: uint32(0)}))
	t.want(genl.NoError, genl.CmdNewMinor, minor(1), volume(0))
	t.want(genl.NoError, genl.CmdNewPeer, peer(1), fields(genl.NestNetConf, genl.FieldValue{Number: 31, Value: "beta"}))
	t.want(genl.NoError, genl.CmdNewPath, peer(1), path("10.0.0.1:7789", "10.0.0.2:7789"))
	t.want(genl.NoError, genl.CmdAttach, minor(1), disk)
	t.want(genl.NoError, genl.CmdConnect, peer(1))
}

func TestUpAndDown(t *testing.T) {
	x := newTool(t)
	x.up()
	r := x.fake.Snapshot()[0]
	if c := r.Connections[0]; c.Info.State != genl.Connecting || c.Net.Timeout != 60 || c.Net.Name != "beta" {
		t.Errorf("%+v", c)
	}
	if d := r.Devices[0]; d.Disk == nil || d.Disk.BackingDev != "/dev/vg/r0" || !d.Disk.MDFlushes == d.Disk.DiskBarrier {
		t.Errorf("%+v", d)
	}
	x.want(genl.NoError, genl.CmdDown)
	want := []string{"Secondary", "Disconnect", "Detach", "DelMinor", "DelPeer", "DelResource"}
	if got := x.fake.Calls(); !slices.Equal(got[len(got)-len(want):], want) {
		t.Errorf("down: %v", got)
	}
	x.want(genl.ErrResNotKnown, genl.CmdDown)
}

func TestDownNamesTheStep(t *testing.T) {
	x := newTool(t)
	x.up()
	x.fake.Answer("Secondary", control.Fail(genl.SSDeviceInUse, "/dev/drbd1 opened by dd (pid 7) at 2026-01-01 00:00:00"))
	r := x.call(genl.CmdDown)
	if r.Code != genl.SSDeviceInUse || len(r.Info) != 2 || r.Info[0] != "failed to demote" || !strings.Contains(r.Info[1], "opened by dd (pid 7)") {
		t.Errorf("%+v", r)
	}
}

// TestRefused: each request that must not reach the backend, and its code.
func TestRefused(t *testing.T) {
	x := newTool(t)
	x.up()
	calls := len(x.fake.Calls())
	node := func(n uint32) part {
		return fields(genl.NestResourceOpts, genl.FieldValue{Number: 4, Value: n})
	}
	net := func(f ...genl.FieldValue) part { return fields(genl.NestNetConf, f...) }
	type fv = genl.FieldValue
	for _, c := range []struct {
		what string
		code genl.RetCode
		cmd  genl.Command
		with []part
	}{
		{"same resource", genl.NoError, genl.CmdNewResource, []part{node(0)}},
		{"other node id", genl.ErrAlreadyExists, genl.CmdNewResource, []part{node(1)}},
		{"no node id", genl.ErrMandatoryTag, genl.CmdNewResource, []part{named("new")}},
		{"node id too big", genl.ErrInvalidRequest, genl.CmdNewResource, []part{named("new"), node(32)}},
		{"empty name", genl.ErrInvalidRequest, genl.CmdNewResource, []part{named(""), node(0)}},
		{"slash in name", genl.ErrInvalidRequest, genl.CmdNewResource, []part{named("a/b"), node(0)}},
		{"all", genl.ErrInvalidRequest, genl.CmdNewResource, []part{named("all"), node(0)}},
		{"unknown resource", genl.ErrResNotKnown, genl.CmdPrimary, []part{named("nix")}},
		{"no resource", genl.ErrInvalidRequest, genl.CmdPrimary, []part{named("")}},
		{"same minor", genl.NoError, genl.CmdNewMinor, []part{minor(1), volume(0)}},
		{"same minor, other volume", genl.ErrMinorOrVolumeExists, genl.CmdNewMinor, []part{minor(1), volume(1)}},
		{"same volume, other minor", genl.ErrMinorOrVolumeExists, genl.CmdNewMinor, []part{minor(2), volume(0)}},
		{"minor out of range", genl.ErrInvalidRequest, genl.CmdNewMinor, []part{minor(1 << 20), volume(1)}},
		{"volume out of range", genl.ErrInvalidRequest, genl.CmdNewMinor, []part{minor(2), volume(65535)}},
		{"block size", genl.ErrInvalidRequest, genl.CmdNewMinor, []part{minor(2), volume(1), fields(genl.NestDeviceConf, fv{Number: 3, Value: uint32(513)})}},
		{"attached minor", genl.ErrMinorConfigured, genl.CmdDelMinor, []part{minor(1)}},
		{"unknown minor", genl.ErrMinorInvalid, genl.CmdDetach, []part{minor(9)}},
		{"minor of another resource", genl.ErrInvalidRequest, genl.CmdDetach, []part{minor(1), named("other")}},
		{"attach twice", genl.ErrDiskConfigured, genl.CmdAttach, []part{minor(1), disk}},
		{"resync-after self", genl.ErrResyncAfterCycle, genl.CmdChgDiskOpts, []part{minor(1), fields(genl.NestDiskConf, fv{Number: 9, Value: int32(1)})}},
		{"another disk by disk-options", genl.ErrInvalidRequest, genl.CmdChgDiskOpts, []part{minor(1), fields(genl.NestDiskConf, fv{Number: 1, Value: "/dev/sdb"})}},
		{"peer exists", genl.ErrInvalidRequest, genl.CmdNewPeer, []part{peer(1)}},
		{"peer is me", genl.ErrInvalidRequest, genl.CmdNewPeer, []part{peer(0)}},
		{"peer out of range", genl.ErrInvalidRequest, genl.CmdNewPeer, []part{peer(32)}},
		{"transport", genl.ErrCreateTransport, genl.CmdNewPeer, []part{peer(2), net(fv{Number: 35, Value: "rdma"})}},
		{"hash", genl.ErrAuthAlg, genl.CmdNewPeer, []part{peer(2), net(fv{Number: 2, Value: "nosuch"})}},
		{"connection name", genl.ErrInvalidRequest, genl.CmdNewPeer, []part{peer(2), net(fv{Number: 31, Value: "beta"})}},
		{"name that is not UTF-8", genl.ErrInvalidRequest, genl.CmdNewPeer, []part{peer(2), net(fv{Number: 31, Value: "m\xfcnchen"})}},
		{"name of two lines", genl.ErrInvalidRequest, genl.CmdNewPeer, []part{peer(2), net(fv{Number: 31, Value: "a\nb"})}},
		{"new name that is not UTF-8", genl.ErrInvalidRequest, genl.CmdChgNetOpts, []part{peer(1), net(fv{Number: 31, Value: "m\xfcnchen"})}},
		{"tls without a name", genl.ErrInvalidRequest, genl.CmdNewPeer, []part{peer(2), net(fv{Number: 38, Value: true})}},
		{"two primaries without C", genl.ErrNotProtoC, genl.CmdChgNetOpts, []part{peer(1), net(fv{Number: 6, Value: uint32(1)}, fv{Number: 24, Value: true})}},
		{"stonith with A", genl.ErrStonithAndProtA, genl.CmdChgNetOpts, []part{peer(1), net(fv{Number: 6, Value: uint32(1)}, fv{Number: 30, Value: uint32(2)})}},
		{"pull-ahead with C", genl.ErrCongNotProtoA, genl.CmdChgNetOpts, []part{peer(1), net(fv{Number: 21, Value: uint32(1)})}},
		{"unknown connection", genl.ErrInvalidRequest, genl.CmdConnect, []part{peer(3)}},
		{"connect twice", genl.ErrNetConfigured, genl.CmdConnect, []part{peer(1)}},
		{"same path", genl.ErrLocalAndPeerAddr, genl.CmdNewPath, []part{peer(1), path("10.0.0.1:7789", "10.0.0.2:7789")}},
		{"mixed path", genl.ErrInvalidRequest, genl.CmdNewPath, []part{peer(1), path("10.0.0.1:7789", "[::1]:7789")}},
		{"no such path", genl.ErrInvalidRequest, genl.CmdDelPath, []part{peer(1), path("10.0.0.1:7789", "10.0.0.3:7789")}},
		{"resume what runs", genl.ErrPauseIsClear, genl.CmdResumeSync, []part{peer(1), volume(0)}},
		{"unknown volume", genl.ErrInvalidRequest, genl.CmdPauseSync, []part{peer(1), volume(5)}},
		{"connections left", genl.ErrNetConfigured, genl.CmdDelResource, nil},
		{"rename to itself", genl.ErrAlreadyExists, genl.CmdRenameResource, []part{with(&genl.RenameResourceParms{NewName: "r0"})}},
		{"forget configured peer", genl.ErrNetConfigured, genl.CmdForgetPeer, []part{with(&genl.ForgetPeerParms{PeerNodeID: 1})}},
		{"forget nobody", genl.ErrInvalidPeerNodeID, genl.CmdForgetPeer, nil},
	} {
		if r := x.call(c.cmd, c.with...); r.Code != c.code {
			t.Errorf("%s: %d %v %q, want %d", c.what, r.Code, r.Code, r.Info, c.code)
		}
	}
	if got := x.fake.Calls()[calls:]; len(got) > 0 {
		t.Errorf("reached the backend: %v", got)
	}
}

// TestOptionsKeepOrReset: what a request does not mention keeps its value, or
// with SET_DEFAULTS goes back.
func TestOptionsKeepOrReset(t *testing.T) {
	x := newTool(t)
	x.up()
	set := func(n uint16, v uint32) part {
		return fields(genl.NestNetConf, genl.FieldValue{Number: n, Value: v})
	}
	const pingInt, timeout = 9, 8
	x.want(genl.NoError, genl.CmdChgNetOpts, peer(1), set(pingInt, 3))
	x.want(genl.NoError, genl.CmdChgNetOpts, peer(1), set(timeout, 30))
	if n := x.fake.Snapshot()[0].Connections[0].Net; n.PingInt != 3 || n.Timeout != 30 || n.Name != "beta" {
		t.Errorf("%+v", n)
	}
	x.want(genl.NoError, genl.CmdChgNetOpts, peer(1), defaults, set(pingInt, 4))
	if n := x.fake.Snapshot()[0].Connections[0].Net; n.PingInt != 4 || n.Timeout != 60 || n.Name != "beta" {
		t.Errorf("%+v", n)
	}
	x.want(genl.NoError, genl.CmdChgPeerDeviceOpts, peer(1), volume(0), fields(genl.NestPeerDeviceOpts, genl.FieldValue{Number: 1, Value: uint32(10240)}))
	if c := x.fake.Snapshot()[0].Connections[0].PeerDevices[0].Conf; c.ResyncRate != 10240 || c.CPlanAhead != 20 {
		t.Errorf("%+v", c)
	}
}

func TestALExtentsAreClamped(t *testing.T) {
	x := newTool(t)
	x.up()
	x.want(genl.NoError, genl.CmdChgDiskOpts, minor(1), fields(genl.NestDiskConf, genl.FieldValue{Number: 10, Value: uint32(1)}))
	if n := x.fake.Snapshot()[0].Devices[0].Disk.ALExtents; n != 67 {
		t.Errorf("al_extents %d", n)
	}
}

func TestBackendsWordIsPassedOn(t *testing.T) {
	x := newTool(t)
	x.up()
	x.fake.Answer("Primary", control.Code(genl.SSNoUpToDateDisk))
	x.want(genl.SSNoUpToDateDisk, genl.CmdPrimary)
	x.fake.Answer("Disconnect", control.Code(genl.SSAlreadyStandalone))
	x.want(genl.SSNothingToDo, genl.CmdDisconnect, peer(1))
}

func TestDumps(t *testing.T) {
	x := newTool(t)
	x.up()
	for _, c := range []struct {
		cmd  genl.Command
		name string
		want int
	}{
		{genl.CmdGetResources, "", 1}, {genl.CmdGetDevices, "", 1}, {genl.CmdGetConnections, "r0", 1},
		{genl.CmdGetPeerDevices, "r0", 1}, {genl.CmdGetPaths, "", 1}, {genl.CmdGetInitialState, "", 6},
		{genl.CmdGetInitialState, "nix", 1}, {genl.CmdGetResources, "nix", 0},
	} {
		m := genl.NewMessage(c.cmd, genl.NoMinor, 0)
		m.PutContext(genl.Named(c.name))
		n := 0
		if err := x.c.Dump(m, func(*genl.Message) error { n++; return nil }); err != nil || n != c.want {
			t.Errorf("%v %q: %d messages, want %d, %v", c.cmd, c.name, n, c.want, err)
		}
	}
	m := genl.NewMessage(genl.CmdGetDevices, genl.NoMinor, 0)
	m.PutContext(genl.Named("nix"))
	_ = x.c.Dump(m, func(r *genl.Message) error {
		if r.Code() != genl.ErrResNotKnown {
			t.Errorf("unknown resource: %v", r.Code())
		}
		return nil
	})
}

// TestEventOrder: batches as DRBD sends them, all but the last message continued.
func TestEventOrder(t *testing.T) {
	x := newTool(t)
	if err := x.c.Join(); err != nil {
		t.Fatal(err)
	}
	x.up()
	x.want(genl.NoError, genl.CmdDown)
	var got []string
	for {
		e, err := x.c.Receive(30 * time.Second)
		if err != nil {
			t.Fatalf("%v after %q", err, got)
		}
		var h genl.NotificationHeader
		if _, err := e.Message.Get(&h); err != nil {
			t.Fatal(err)
		}
		line := h.Type.String() + " " + e.Message.Command.String()
		if h.Type&genl.NotifyContinues != 0 {
			line += " +"
		}
		got = append(got, line)
		if line == "destroy RESOURCE_STATE" {
			break
		}
	}
	want := []string{
		"create RESOURCE_STATE",
		"create DEVICE_STATE",
		"create CONNECTION_STATE +", "create PEER_DEVICE_STATE",
		"create PATH_STATE",
		"change DEVICE_STATE",
		"change CONNECTION_STATE",
		"change CONNECTION_STATE",
		"change DEVICE_STATE",
		"destroy PEER_DEVICE_STATE +", "destroy DEVICE_STATE",
		"destroy PATH_STATE +", "destroy CONNECTION_STATE",
		"destroy RESOURCE_STATE",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestMalformedIsANetlinkError(t *testing.T) {
	x := newTool(t)
	x.up()
	good := genl.NewMessage(genl.CmdPrimary, genl.NoMinor, 0)
	good.PutContext(genl.Named("r0"))
	b := good.Append(nil)
	b[12+4] = 3 // the inner attribute now says 3 bytes, less than its header
	m, err := genl.Parse(b)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := x.c.Do(m); !errors.Is(err, unix.EINVAL) {
		t.Errorf("%v", err)
	}
}

// A resync may wait for a volume that comes up later.
func TestResyncAfterAnAbsentMinor(t *testing.T) {
	x := newTool(t)
	x.up()
	x.want(genl.NoError, genl.CmdChgDiskOpts, minor(1), fields(genl.NestDiskConf, genl.FieldValue{Number: 9, Value: int32(7)}))
}

func TestCheckOptions(t *testing.T) {
	for want, texts := range map[genl.RetCode]map[string]string{
		genl.NoError:            {"protocol": "A", "verify-alg": "sha1"},
		genl.ErrNotProtoC:       {"protocol": "A", "allow-two-primaries": "yes"},
		genl.ErrCreateTransport: {"transport": "rdma"},
		genl.ErrInvalidRequest:  {"ping-int": "0"},
	} {
		if r := control.CheckOptions(genl.NetOptions, texts); r.Code != want {
			t.Errorf("%v: got %v %q, want %v", texts, r.Code, r.Info, want)
		}
	}
}
