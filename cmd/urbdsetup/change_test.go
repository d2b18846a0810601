package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// TestUp runs what urbdadm up runs, and looks at what came of it.
func TestUp(t *testing.T) {
	f := &controltest.Fake{}
	controltest.Serve(t, f)
	for _, line := range []string{
		"new-resource r0 0 --quorum=majority --on-no-quorum=io-error",
		"new-minor r0 1 0 --max-bio-size=64k",
		"new-minor r0 2 1 --diskless",
		"new-peer r0 1 --_name=beta --verify-alg=sha256 --protocol=C --shared-secret topsecret",
		"new-path r0 1 ipv4:10.0.0.1:7789 peer:ipv4:10.0.0.2:7789",
		"new-path r0 1 local:ipv6:[fd00::1]:7789 [fd00::2]",
		"peer-device-options r0 1 0 --c-plan-ahead=7 --resync-rate=10M --bitmap=no",
		"attach 1 /dev/vg/r0 /dev/vg/md 0 --on-io-error=pass_on --md-flushes=no",
		"connect r0 1 --discard-my-data",
		"net-options r0 1 --set-defaults --_name=beta --ping-int 3",
		"disk-options /dev/drbd1 --al-extents=7433",
		"0 resource-options r0 --on-no-data=suspend-io", // words as a shipped systemd unit abbreviates them
	} {
		args := strings.Fields(line)
		if args[0] == "0" {
			args = args[1:]
		}
		ok(t, args...)
	}
	r := f.Snapshot()[0]
	if r.Opts.Quorum != genl.QuorumMajority || r.Opts.OnNoData != 1 || len(r.Devices) != 2 {
		t.Errorf("%+v", r)
	}
	d := r.Devices[0]
	if d.Conf.MaxBioSize != 65536 || d.Disk == nil || d.Disk.MetaDevIdx != 0 || d.Disk.MDFlushes || d.Disk.OnIOError != 0 || d.Disk.ALExtents != 7433 {
		t.Errorf("%+v %+v", d, d.Disk)
	}
	c := r.Connections[0]
	if c.Net.PingInt != 3 || c.Net.SharedSecret != "" || c.Net.VerifyAlg != "" || c.Net.Name != "beta" {
		t.Errorf("%+v", c.Net)
	}
	if pd := c.PeerDevices[0].Conf; pd.CPlanAhead != 7 || pd.ResyncRate != 10240 || pd.Bitmap {
		t.Errorf("%+v", pd)
	}
	if len(c.Paths) != 2 || c.Paths[0].PeerAddr != addr("10.0.0.2:7789") || c.Paths[1].PeerAddr != addr("[fd00::2]:7788") {
		t.Errorf("%+v", c.Paths)
	}
	ok(t, "down", "all")
	if len(f.Snapshot()) != 0 {
		t.Error("down all left something")
	}
}

// TestFailures: standard error and exit code for what the daemon refuses.
func TestFailures(t *testing.T) {
	f := serve(t, sample())
	f.Answer("Primary", control.Code(genl.SSNoUpToDateDisk))
	f.Answer("Secondary", control.Fail(genl.SSDeviceInUse, "/dev/drbd1000 opened by dd (pid 42) at 2026-01-31 12:00:00"))
	f.Answer("Outdate", control.Code(genl.SSLowerThanOutdated))
	f.Answer("Detach", control.OK("be careful"))
	f.Answer("Resize", control.Code(-99))
	f.Answer("Invalidate", control.Code(199))
	const noGoodData = "some-resource: State change failed: (-2) Need access to UpToDate data\nadditional info from kernel:\n" +
		"The data of this node may be old or incomplete. Connect a node that is UpToDate. " +
		"If none is left, 'urbdadm primary --force some-resource' goes on with these data and gives up all newer ones.\n"
	for _, c := range []struct {
		args string
		code int
		err  string
	}{
		{"primary some-resource", 17, noGoodData},
		{"--force primary some-resource", 17, noGoodData},
		{"secondary some-resource", 11, "some-resource: State change failed: (-12) Device is held open by someone\n" +
			"additional info from kernel:\n/dev/drbd1000 opened by dd (pid 42) at 2026-01-31 12:00:00\n"},
		{"outdate 1000", 5, "1000: State change failed: (-16) Disk state is lower than outdated\n"},
		{"detach 1000", 0, "warnings from kernel:\nbe careful\n"},
		{"resize 1000", 11, "1000: State change failed: (-99)unknown error.\n"},
		{"invalidate 1000", 10, "1000: Error code 199 unknown.\nYou should update the drbd userland tools.\n"},
		{"attach 7 /dev/a /dev/a internal", 10, "7: Failure: (127) Device minor not allocated\nadditional info from kernel:\nunknown minor\n"},
		{"new-path some-resource 1 ipv4:1.2.3.4:7789 ipv4:5.6.7.8:7790", 10,
			"some-resource: Failure: (173) Combination of local address(port) and remote address(port) already in use\n\n" +
				"additional info from kernel:\nresource some-resource has this path to some-peer\n"},
		{"del-peer some-resource 9", 10, "some-resource: Failure: (162) Invalid configuration request\nadditional info from kernel:\nunknown connection\n"},
		{"down nothing", 0, ""},
		{"role nothing", 10, "nothing: No such resource\n"},
		{"cstate some-resource 2", 10, "some-resource: No such connection\n"},
		{"dstate 3", 10, "3: No such device\n"},
		{"get-gi some-resource 1 5", 1, "some-resource: No such peer device\n"},
	} {
		if code, _, err := run("", strings.Fields(c.args)...); code != c.code || err != c.err {
			t.Errorf("%s: exit code %d, %q; want %d, %q", c.args, code, err, c.code, c.err)
		}
	}
}

// TestUsageErrors never reach the daemon; all end with 20.
func TestUsageErrors(t *testing.T) {
	for _, c := range []struct{ args, err string }{
		{"primary", "Missing argument 'resource'"},
		{"primary r0 r1", "Excess arguments: r1"},
		{"primary all", "command does not accept argument 'all'"},
		{"primary r0 --bogus", "unrecognized option '--bogus'"},
		{"attach 0 /dev/a /dev/a internal --disk", "option '--disk' is ambiguous"},
		{"new-peer r0 1 --timeout=9999", "Option --timeout: invalid argument '9999': must be within 1 ... 600"},
		{"new-peer r0 1 --timeout", "option '--timeout' requires an argument"},
		{"new-peer r0 32", "'32' is not a peer_node_id"},
		{"detach /dev/null", "Cannot determine minor device number of device '/dev/null'"},
		{"attach 0 sda sda internal", "'sda' is not an absolute path"},
		{"attach 0 /dev/a /dev/a outside", "'outside' is not a meta data index"},
		{"new-path r0 1 1.2.3.4:7 ipv6:1.2.3.4", "can not resolve the hostname"},
		{"new-path r0 1 sdp:1.2.3.4:7 1.2.3.4", "address family sdp"},
		{"new-path r0 1 1.2.3.4:x 1.2.3.4", "does not look like an endpoint address"},
		{"status --json=yes", "doesn't allow an argument"},
		{"status -x", "invalid option -- 'x'"},
	} {
		code, _, err := run("", strings.Fields(c.args)...)
		if code != 20 || !strings.Contains(err, c.err) || !strings.Contains(err, "USAGE: drbdsetup ") {
			t.Errorf("%s: exit code %d, %q; want %q", c.args, code, err, c.err)
		}
	}
}

func TestQueries(t *testing.T) {
	r := sample()
	r.Devices[0].Stats.CurrentUUID = 0xabc
	r.Devices[0].Stats.DiskFlags = genl.MDFConsistent | genl.MDFWasUpToDate | genl.MDFALClean
	r.Connections[0].PeerDevices[0].Stats.Flags = genl.MDFPeerConnected | genl.MDFPeerDeviceSeen
	serve(t, r)
	for args, want := range map[string]string{
		"role some-resource":          "Secondary\n",
		"some-resource role":          "Secondary\n",
		"peer-role some-resource 1":   "Primary\n",
		"cstate some-resource 1":      "Connected\n",
		"dstate 1000":                 "UpToDate/Inconsistent\n",
		"udev 1000":                   "DEVICE=drbd1000\nSYMLINK_BY_RES=drbd/by-res/some-resource/0\nSYMLINK_BY_DISK=drbd/by-disk/sda\n",
		"get-gi some-resource 1 0":    "0000000000000ABC:0000000000000000:0000000000000000:0000000000000000:1:1:0:0:1:0:0:1:0:0:0:1\n",
		"status some-resource --json": "", // only that it works beside a name
	} {
		if out := ok(t, strings.Fields(args)...); out != want && want != "" {
			t.Errorf("%s: %q, want %q", args, out, want)
		}
	}
	golden(t, "show-gi.txt", ok(t, "show-gi", "some-resource", "1", "0"))
}

// TestEveryCommandHasHelp and none of it is too wide by accident.
func TestEveryCommandHasHelp(t *testing.T) {
	list := ok(t, "help")
	for i := range commands {
		c := &commands[i]
		if !c.hidden && !strings.Contains(list, "\n    "+c.name+" - ") {
			t.Errorf("help does not list %s", c.name)
		}
		out := ok(t, c.name, "--help")
		if !strings.Contains(out, "USAGE: drbdsetup "+c.name) {
			t.Errorf("%s --help: %s", c.name, out)
		}
		for _, e := range c.examples {
			words := strings.Fields(strings.Split(e, "#")[0])
			if _, err := parseCall(c, words[1:]); err != nil || words[0] != c.name {
				t.Errorf("example %q: %v", e, err)
			}
		}
		ok(t, "xml-help", c.name)
	}
	if slices.ContainsFunc(strings.Split(list, "\n"), func(l string) bool { return len(l) > 80 }) {
		t.Error("help is wider than 80 columns")
	}
}

// TestAdviceToCreate: new meta data are advised only where there are none.
func TestAdviceToCreate(t *testing.T) {
	r := sample()
	r.Devices[0].Disk = nil
	f := serve(t, r)
	for problem := md.NoSignature; problem <= md.Shrunk; problem++ {
		bad := &md.Error{Problem: problem, Detail: "what was found"}
		res := control.Fail(genl.RetCode(bad.Code()), "%v", bad)
		if problem == md.NoSignature {
			res.Cause = state.CauseNoMetaData
		}
		f.Answer("Attach", res)
		code, _, err := run("", "attach", "1000", "/dev/x", "/dev/x", "internal")
		said := bad.Error()
		if text, _, _ := strings.Cut(genl.RetCode(bad.Code()).Text(), "\n"); strings.HasPrefix(said, text) {
			said = bad.Detail // the rest stands above it
		}
		if code != 10 || strings.Contains(err, "create-md") != (problem == md.NoSignature) || !strings.Contains(err, "\nadditional info from kernel:\n"+said+"\n") {
			t.Errorf("%v: exit code %d, %q", bad, code, err)
		}
	}
}

// TestSecretFromEnvironment: what everybody may read, arguments and logs, does not
// have it.
func TestSecretFromEnvironment(t *testing.T) {
	f := serve(t, sample())
	const command = "net-options some-resource 1 --secret-from-environment"
	if code, _, err := run("", strings.Fields(command)...); code != 20 || !strings.Contains(err, "URBD_SHARED_SECRET is not set") {
		t.Errorf("without one: exit code %d, %q", code, err)
	}
	t.Setenv("URBD_SHARED_SECRET", "a secret = $x")
	ok(t, strings.Fields(command)...)
	if got := f.Snapshot()[0].Connections[0].Net.SharedSecret; got != "a secret = $x" {
		t.Errorf("%q arrived", got)
	}
	long := strings.Repeat("s3cret", 20)
	if code, _, err := run("", "net-options", "some-resource", "1", "--shared-secret="+long); code != 20 || strings.Contains(err, "s3cret") {
		t.Errorf("too long: exit code %d, %q", code, err)
	}
}
