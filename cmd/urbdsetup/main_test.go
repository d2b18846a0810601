package main

import (
	"bytes"
	goflag "flag"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
)

var update = goflag.Bool("update", false, "write golden files that are not copies of drbdsetup's output")

// run calls the tool as a shell would.
func run(stdin string, args ...string) (code int, stdout, stderr string) {
	var out, err bytes.Buffer
	t := &tool{name: "drbdsetup", in: strings.NewReader(stdin), out: &out, err: &err}
	code = t.main(args)
	return code, out.String(), err.String()
}

// ok runs the tool and wants success and silence on standard error.
func ok(t *testing.T, args ...string) string {
	t.Helper()
	code, out, err := run("", args...)
	if code != 0 || err != "" {
		t.Fatalf("%v: exit code %d, %s", args, code, err)
	}
	return out
}

// golden compares with a file.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), got); d != "" {
		t.Errorf("%s (-want +got):\n%s", name, d)
	}
}

func addr(s string) genl.Addr { return genl.Addr{AddrPort: netip.MustParseAddrPort(s)} }

// sample is the resource of drbd-utils' own unit tests: a Secondary that is
// SyncSource of volume 0.
func sample() control.Resource {
	opts := controltest.NewResourceOpts()
	opts.NodeID = 4
	net := controltest.NewNetConf()
	net.Name = "some-peer"
	disk := controltest.NewDiskConf()
	disk.BackingDev, disk.MetaDev, disk.MetaDevIdx = "/dev/sda", "/dev/sda", genl.MetaFlexInternal
	return control.Resource{
		Name: "some-resource", Opts: opts, Info: genl.ResourceInfo{Role: genl.RoleSecondary},
		Devices: []control.Device{{
			Volume: 0, Minor: 1000, Conf: controltest.NewDeviceConf(), Disk: &disk,
			Info:  genl.DeviceInfo{DiskState: genl.UpToDate, HasQuorum: true, BackingDevPath: "/dev/sda"},
			Stats: genl.DeviceStatistics{Size: 10, Read: 20, Write: 30, ALWrites: 40, BMWrites: 50, UpperPending: 60, LowerPending: 70},
		}},
		Connections: []control.Connection{{
			PeerNodeID: 1, Net: net,
			Info:  genl.ConnectionInfo{State: genl.Connected, Role: genl.RolePrimary},
			Stats: genl.ConnectionStatistics{APInFlight: 10, RSInFlight: 20},
			Paths: []control.PathState{{MyAddr: addr("1.2.3.4:7789"), PeerAddr: addr("5.6.7.8:7790"), Established: true}},
			PeerDevices: []control.PeerDevice{{
				Volume: 0, Minor: 1000, Conf: control.NewPeerDeviceConf(),
				Info: genl.PeerDeviceInfo{ReplState: genl.SyncSource, DiskState: genl.Inconsistent},
				Stats: genl.PeerDeviceStatistics{
					Received: 10, Sent: 20, Pending: 30, Unacked: 40, OutOfSync: 5000,
					RSTotal: 8000, RSDt1Ms: 100, RSDb1Sectors: 50,
				},
			}},
		}},
	}
}

// secondVolume gives a resource a volume 1 that is in sync.
func secondVolume(r *control.Resource) {
	d := r.Devices[0]
	d.Volume, d.Minor = 1, 1001
	r.Devices = append(r.Devices, d)
	c := &r.Connections[0]
	c.PeerDevices = append(c.PeerDevices, control.PeerDevice{
		Volume: 1, Minor: 1001, Conf: control.NewPeerDeviceConf(),
		Info: genl.PeerDeviceInfo{ReplState: genl.Established, DiskState: genl.UpToDate},
	})
}

// serve starts a daemon that has these resources.
func serve(t *testing.T, resources ...control.Resource) *controltest.Fake {
	f := &controltest.Fake{}
	controltest.Serve(t, f)
	f.Set(func(tree *[]control.Resource) { *tree = resources })
	return f
}

// TestNoDaemon: what would take something down has succeeded already.
func TestNoDaemon(t *testing.T) {
	controltest.Isolate(t)
	for _, c := range []struct {
		args string
		want int
	}{
		{"bogus", 20}, {"primary", 20}, {"help", 0}, {"help bogus", 20}, {"--version", 0},
		{"status", 20}, {"primary r0", 20}, {"events2", 20}, {"new-resource r0 0", 20},
		{"down r0", 0}, {"secondary r0", 0}, {"disconnect r0 1", 0}, {"detach 0", 0},
	} {
		code, _, err := run("", strings.Fields(c.args)...)
		if code != c.want || c.want == 0 && err != "" {
			t.Errorf("%s: exit code %d, want %d, %s", c.args, code, c.want, err)
		}
	}
	if _, _, err := run("", "status"); !strings.Contains(err, "no urbd is running") || !strings.Contains(err, "systemctl start urbd") {
		t.Errorf("status: %s", err)
	}
}

func TestNothingConfigured(t *testing.T) {
	serve(t)
	if out := ok(t, "status"); out != "# No currently configured DRBD found.\n" {
		t.Errorf("status: %q", out)
	}
	if out := ok(t, "status", "--json"); out != "[\n]\n\n" {
		t.Errorf("status --json: %q", out)
	}
	if out := ok(t, "events2", "--now"); out != "exists -\n" {
		t.Errorf("events2 --now: %q", out)
	}
	if code, out, err := run("", "status", "r0"); code != 10 || out != "" || err != "r0: No such resource\n" {
		t.Errorf("status r0: %d %q %q", code, out, err)
	}
	if out := ok(t, "show", "r0"); out != "" {
		t.Errorf("show r0: %q", out)
	}
	ok(t, "down", "r0")
}

func TestStatus(t *testing.T) {
	two, big := sample(), sample()
	secondVolume(&two)
	big.Devices[0].Stats.Size = 8000 // what is out of sync is part of it
	for _, c := range []struct {
		golden   string
		resource control.Resource
		args     []string
	}{
		{"status.txt", two, nil},
		{"status-single.txt", sample(), nil},
		{"status-verbose.txt", sample(), []string{"--verbose", "--statistics"}},
		{"status.json", big, []string{"--json"}},
	} {
		t.Run(c.golden, func(t *testing.T) {
			serve(t, c.resource)
			golden(t, c.golden, ok(t, append([]string{"status"}, c.args...)...))
		})
	}
}

func TestStatusOfTrouble(t *testing.T) {
	r := sample()
	r.Info = genl.ResourceInfo{Role: genl.RolePrimary, Susp: true, SuspQuorum: true, FailIO: true}
	r.Devices[0].Disk = nil
	r.Devices[0].Info = genl.DeviceInfo{IntentionalDiskless: true, IsOpen: true}
	r.Devices[0].Stats.UpperBlocked = true
	c := &r.Connections[0]
	c.Info = genl.ConnectionInfo{State: genl.Connecting}
	c.Stats.Congested = true
	serve(t, r)
	golden(t, "status-trouble.txt", ok(t, "status"))
}

func TestShow(t *testing.T) {
	r := sample()
	r.Opts.Quorum = genl.QuorumMajority
	r.Connections[0].Net.CRAMHMACAlg = "sha256"
	r.Connections[0].Net.AfterSB0P = 3
	r.Connections[0].PeerDevices[0].Conf.ResyncRate = 10240
	diskless := sample()
	diskless.Name = "another"
	diskless.Devices[0].Disk, diskless.Devices[0].Info.IntentionalDiskless = nil, true
	diskless.Connections = nil
	serve(t, r, diskless)
	golden(t, "show.txt", ok(t, "show"))
	golden(t, "show-defaults.txt", ok(t, "show", "some-resource", "--show-defaults"))
	golden(t, "show.json", ok(t, "show", "--json"))
}

// TestXMLHelp compares with what drbdsetup 9.22 prints, for commands that have not
// changed since.
func TestXMLHelp(t *testing.T) {
	files, _ := filepath.Glob("testdata/xml-help-*.txt")
	if len(files) == 0 {
		t.Fatal("no golden files")
	}
	for _, f := range files {
		name := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(f), "xml-help-"), ".txt")
		golden(t, filepath.Base(f), ok(t, "xml-help", name))
	}
}

// TestStatusOfLostDisk: who can't attach a disk is told what that waits for.
func TestStatusOfLostDisk(t *testing.T) {
	r := sample()
	r.Devices[0].Disk, r.Devices[0].Info = nil, genl.DeviceInfo{DiskState: genl.Diskless}
	r.Devices[0].Stats.LowerBlocked, r.Devices[0].Stats.LowerPending = true, 3
	serve(t, r)
	if got := strings.Join(strings.Fields(ok(t, "status", "--verbose")), " "); !strings.Contains(got, "blocked:lower why: The disk was given up, and may still write what it was asked for (requests: 3).") {
		t.Errorf("status --verbose says\n%s", got)
	}
	if got := ok(t, "status"); strings.Contains(got, "why:") {
		t.Errorf("programs are told\n%s", got)
	}
}
