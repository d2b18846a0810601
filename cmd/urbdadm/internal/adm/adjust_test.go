package adm

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	diff "github.com/google/go-cmp/cmp"

	"github.com/urbd/urbd/control/config"
)

// edit changes the output of show as if something else were running.
type edit struct {
	name string
	do   func(show string) string
	// want is what to expect where drbdadm 9.22 can't be asked.
	want string
}

func replace(pairs ...string) func(string) string {
	return func(s string) string {
		for i := 0; i < len(pairs); i += 2 {
			s = strings.ReplaceAll(s, pairs[i], pairs[i+1])
		}
		return s
	}
}

// inPeer applies do to the connection of one peer only.
func inPeer(id string, do func(string) string) func(string) string {
	return func(s string) string {
		from := strings.Index(s, "    connection {\n        _peer_node_id "+id)
		to := strings.Index(s[from+1:], "    connection {")
		if to < 0 {
			to = strings.LastIndex(s, "}")
		} else {
			to += from + 1
		}
		return s[:from] + do(s[from:to]) + s[to:]
	}
}

func both(first, second func(string) string) func(string) string {
	return func(s string) string { return second(first(s)) }
}

func gone(string) string { return "" }

const diskLines = "            disk\t\t\t\"/dev/vg/r1\";\n            meta-disk\t\t\t\"/dev/vg/md\" [ 0 ];\n"

const volume1 = "        volume 1 {\n            device\t\t\tminor 2;\n" + diskLines + "        }\n"

var anyPath = regexp.MustCompile(`(?s)        path \{.*?\}\n`)

// to7 turns peer 2 into one that the configuration doesn't know.
func to7(c string) string {
	return replace("_peer_node_id 2", "_peer_node_id 7", ".3:", ".7:", `"gamma"`, `"omega"`)(c)
}

var edits = []edit{
	{name: "nothing", do: replace()},
	{name: "everything", do: gone},
	{name: "resource option missing", do: replace("quorum          \tmajority;\n        ", "")},
	{name: "resource option too many", do: replace("options {", "options { auto-promote no;")},
	{name: "volume missing", do: replace(volume1, "")},
	{name: "volume too many", do: replace(volume1, volume1+"volume 5 { device minor 9; disk \"/dev/x\"; meta-disk internal; }\n")},
	{name: "other minor", do: replace("minor 2", "minor 3")},
	{name: "other disk", do: replace(`"/dev/vg/r1"`, `"/dev/vg/r9"`)},
	{name: "other meta-disk", do: replace(`"/dev/vg/md" [ 0 ]`, `"/dev/vg/md" [ 1 ]`),
		want: "drbdsetup detach --diskless 2\ndrbdmeta 2 v09 /dev/vg/md 0 apply-al\ndrbdsetup attach 2 /dev/vg/r1 /dev/vg/md 0 --on-io-error=detach\n"},
	{name: "detached", do: replace(diskLines, "")},
	{name: "client instead of disk", do: replace(diskLines, "            disk none;\n")},
	{name: "disk option", do: replace("internal;", "internal; disk { al-extents 100; }")},
	{name: "disk option in other units", do: replace("10240k", "10M")},
	{name: "size", do: replace("internal;", "internal; disk { size 10000s; }")},
	{name: "peer missing", do: inPeer("2", gone)},
	{name: "both peers missing", do: both(inPeer("2", gone), inPeer("1", gone))},
	{name: "peer too many", do: inPeer("2", func(c string) string { return c + to7(c) })},
	{name: "other peer", do: inPeer("2", to7)},
	{name: "net option", do: inPeer("1", replace("sha256", "md5"))},
	{name: "net option of both", do: replace("sha256", "md5")},
	{name: "net option unknown to the server", do: inPeer("1", replace("verify-alg      \t\"sha256\";", "_unknown verify-alg; # not supported by kernel")), want: ""},
	{name: "peer's name", do: replace(`"beta"`, `"bravo"`)},
	{name: "transport", do: inPeer("1", replace("net {", `net { transport "rdma";`))},
	{name: "path missing", do: inPeer("1", func(c string) string { return anyPath.ReplaceAllString(c, "") })},
	{name: "path too many", do: inPeer("1", replace("        path {", "        path { _this_host ipv4 10.1.0.1:1; _remote_host ipv4 10.1.0.2:1; }\n        path {"))},
	{name: "other path", do: inPeer("1", replace("10.0.0.2:", "10.0.0.22:"))},
	{name: "other paths", do: replace("10.0.0.1:", "10.0.0.11:")},
	{name: "StandAlone", do: inPeer("1", replace("_cstate Connected", "_is_standalone"))},
	{name: "peer device option", do: inPeer("1", replace("c-plan-ahead    \t7", "c-plan-ahead    \t8"))},
	{name: "peer device options of all", do: replace("c-plan-ahead    \t7", "c-plan-ahead    \t8")},
	{name: "bitmap of a client", do: replace("bitmap          \tno;", "")},
	{name: "much", do: both(inPeer("1", replace("sha256", "md5")), both(inPeer("2", to7), both(replace(volume1, ""), replace("quorum          \tmajority;\n        ", ""))))},
}

// TestAdjust changes what runs in one way after another and compares what adjust
// would do with what drbdadm 9.22 would. That one doesn't know _cstate yet, and changes
// all connections at once where ours take turns.
func TestAdjust(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	base, err := os.ReadFile("testdata/adjust.show")
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-c", "testdata/adjust.conf", "-d", "adjust", "r0"}
	show := filepath.Join(t.TempDir(), "show")
	t.Setenv("FAKE_DRBDSETUP_SHOW", show)
	write := func(text string) {
		if err := os.WriteFile(show, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, e := range edits {
		text := e.do(string(base))
		if text == string(base) && e.name != "nothing" {
			t.Fatalf("%s: the edit changes nothing", e.name)
		}
		write(text)
		got, stderr, code := ours(args...)
		want := e.want
		if want == "" && !strings.Contains(text, "_unknown") {
			write(strings.ReplaceAll(text, "_cstate Connected;", ""))
			want, _ = drbdadm(t, args...)
		}
		if got = as922(got); strings.Contains(got, " wait-connect-connection ") {
			got, want = anyOrder(got), anyOrder(want)
		}
		if got != want || code != 0 {
			t.Errorf("%s: exit code %d\n got %s\nwant %s\n%s", e.name, code, got, want, stderr)
		}
	}
}

// anyOrder sorts lines and leaves out those that wait.
func anyOrder(text string) string {
	lines := slices.DeleteFunc(strings.Split(text, "\n"), func(l string) bool { return strings.Contains(l, " wait-connect-") })
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// TestTurns has changes by which a node loses peers: the next one has to be there first.
func TestTurns(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	base, err := os.ReadFile("testdata/adjust.show")
	if err != nil {
		t.Fatal(err)
	}
	show := filepath.Join(t.TempDir(), "show")
	t.Setenv("FAKE_DRBDSETUP_SHOW", show)
	for _, tc := range []struct {
		name, conf string
		do         func(string) string
		want       []string // command, resource and peer
	}{
		{"other peer", "adjust.conf", inPeer("2", to7),
			[]string{"new-peer r0 2", "new-path r0 2", "connect r0 2", "wait-connect-connection r0 2", "del-peer r0 7"}},
		{"its name is needed", "adjust.conf", inPeer("2", both(to7, replace("omega", "gamma"))),
			[]string{"del-peer r0 7", "new-peer r0 2", "new-path r0 2", "connect r0 2"}},
		{"its path is needed", "adjust.conf", inPeer("2", both(to7, replace(".7:", ".3:"))),
			[]string{"del-peer r0 7", "new-peer r0 2", "new-path r0 2", "connect r0 2"}},
		{"other paths", "adjust.conf", replace("10.0.0.1:", "10.0.0.11:"),
			[]string{"disconnect r0 1", "del-path r0 1", "new-path r0 1", "connect r0 1", "wait-connect-connection r0 1",
				"disconnect r0 2", "del-path r0 2", "new-path r0 2", "connect r0 2"}},
		{"who is not connected comes first", "adjust.conf", both(replace("10.0.0.1:", "10.0.0.11:"), inPeer("2", replace("Connected", "Connecting"))),
			[]string{"disconnect r0 2", "del-path r0 2", "new-path r0 2", "connect r0 2", "wait-connect-connection r0 2",
				"disconnect r0 1", "del-path r0 1", "new-path r0 1", "connect r0 1"}},
		{"nobody to lose", "adjust.conf", both(replace("10.0.0.1:", "10.0.0.11:"), replace("Connected", "StandAlone")),
			[]string{"del-path r0 1", "del-path r0 2", "new-path r0 1", "new-path r0 2", "connect r0 1", "connect r0 2"}},
		{"a pair has room for one peer", "pair.conf", both(inPeer("2", gone), inPeer("1", replace("_peer_node_id 1", "_peer_node_id 7"))),
			[]string{"del-peer r0 7", "new-peer r0 1", "new-path r0 1", "connect r0 1"}},
	} {
		if err := os.WriteFile(show, []byte(tc.do(string(base))), 0o644); err != nil {
			t.Fatal(err)
		}
		out, stderr, code := ours("-c", "testdata/"+tc.conf, "-d", "adjust", "r0")
		var got []string
		for l := range strings.Lines(out) {
			if w := strings.Fields(l); w[0] == "drbdsetup" && w[1] != "peer-device-options" {
				got = append(got, strings.Join(w[1:4], " "))
			}
		}
		if d := diff.Diff(tc.want, got); d != "" || code != 0 {
			t.Errorf("%s: exit code %d (-want +got):\n%s%s", tc.name, code, d, stderr)
		}
	}
}

// TestPartialAdjust: who names a part, or leaves one out, means only that.
func TestPartialAdjust(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	base, err := os.ReadFile("testdata/adjust.show")
	if err != nil {
		t.Fatal(err)
	}
	show := filepath.Join(t.TempDir(), "show")
	t.Setenv("FAKE_DRBDSETUP_SHOW", show)
	surplus := replace(volume1, volume1+"volume 5 { device minor 9; disk \"/dev/x\"; meta-disk internal; }\n")
	for _, tc := range []struct {
		args string
		do   func(string) string
		want string // commands, with what they are about
	}{
		{"r0:beta", gone, "new-resource r0,new-minor r0,new-minor r0,new-peer r0 1,new-path r0 1,peer-device-options r0 1,peer-device-options r0 1,attach 1,attach 2,connect r0 1"},
		{"r0/1", gone, "new-resource r0,new-minor r0,new-peer r0 1,new-peer r0 2,new-path r0 1,new-path r0 2," +
			"peer-device-options r0 1,peer-device-options r0 1,peer-device-options r0 2,peer-device-options r0 2,attach 2,connect r0 1,connect r0 2"},
		{"r0", surplus, "detach --diskless 9,del-minor 9"},
		{"r0/1", surplus, ""},
		{"r0 --skip-disk", surplus, ""},
		{"r0 --skip-disk", replace("minor 2", "minor 3"), ""},
	} {
		if err := os.WriteFile(show, []byte(tc.do(string(base))), 0o644); err != nil {
			t.Fatal(err)
		}
		out, stderr, code := ours(append([]string{"-c", "testdata/adjust.conf", "-d", "adjust"}, strings.Fields(tc.args)...)...)
		var got []string
		for l := range strings.Lines(out) {
			w := strings.Fields(l)
			about := map[string]int{"attach": 3, "del-minor": 3, "new-resource": 3, "new-minor": 3}[w[1]]
			if w[0] == "drbdsetup" {
				got = append(got, strings.Join(w[1:cmp.Or(about, 4)], " "))
			}
		}
		if got := strings.Join(got, ","); got != tc.want || code != 0 {
			t.Errorf("%s: exit code %d\n got %s\nwant %s\n%s", tc.args, code, got, tc.want, stderr)
		}
	}
}

// TestBitmapOfDisk: a bitmap that comes is there before a peer that needs it, one that
// goes is there until the peer is gone.
func TestBitmapOfDisk(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	base, err := os.ReadFile("testdata/adjust.show")
	if err != nil {
		t.Fatal(err)
	}
	show := filepath.Join(t.TempDir(), "show")
	t.Setenv("FAKE_DRBDSETUP_SHOW", show)
	without := func(s string) string { return replace("internal;", "internal; disk { bitmap no; }")(s) }
	for _, tc := range []struct {
		conf string
		do   func(string) string
		want string
	}{
		{"pair.conf", both(without, both(inPeer("2", gone), inPeer("1", gone))), "disk-options 1 --set-defaults --on-io-error=detach\nnew-peer r0 1"},
		{"alone.conf", both(inPeer("2", gone), replace()), "del-peer r0 1\ndisk-options 1 --set-defaults --on-io-error=detach --bitmap=no"},
		{"alone.conf", both(without, both(inPeer("2", gone), inPeer("1", gone))), ""},
	} {
		if err := os.WriteFile(show, []byte(tc.do(string(base))), 0o644); err != nil {
			t.Fatal(err)
		}
		out, stderr, code := ours("-c", "testdata/"+tc.conf, "-d", "adjust", "r0")
		if got := strings.ReplaceAll(out, "drbdsetup ", ""); !strings.HasPrefix(got, tc.want) || tc.want == "" && got != "" || code != 0 {
			t.Errorf("%s: exit code %d\n got %s\nwant %s\n%s", tc.conf, code, got, tc.want, stderr)
		}
	}
}

// TestAdjustWithDefaults reads a show that spells out defaults.
func TestAdjustWithDefaults(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	base, err := os.ReadFile("testdata/adjust.show")
	if err != nil {
		t.Fatal(err)
	}
	text := replace("net {", "net {\n ping-int \t10; # seconds, default\n protocol C; # default\n timeout 60;\n",
		"internal;", "internal; disk { al-extents 1237; # default\n on-io-error detach; resync-after -1; # default\n }")(string(base))
	show := filepath.Join(t.TempDir(), "show")
	t.Setenv("FAKE_DRBDSETUP_SHOW", show)
	if err := os.WriteFile(show, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if got, stderr, code := ours("-c", "testdata/adjust.conf", "-d", "adjust", "r0"); got != "" || code != 0 {
		t.Errorf("exit code %d, adjust wants to do\n%s\n%s", code, got, stderr)
	}
}

// TestReadsShow parses what urbdsetup prints, with and without defaults.
func TestReadsShow(t *testing.T) {
	for _, file := range []string{"show.txt", "show-defaults.txt"} {
		text, err := os.ReadFile("../../../urbdsetup/testdata/" + file)
		if err != nil {
			t.Fatal(err)
		}
		tree, err := config.Parse(file, text)
		if err != nil {
			t.Errorf("%v", err)
			continue
		}
		if len(tree.Resources) == 0 {
			t.Errorf("%s: no resource", file)
		}
		for _, r := range tree.Resources {
			if run := asRunning(r); run.host.NodeID < 0 || len(run.host.Volumes) == 0 {
				t.Errorf("%s: resource %s: host %+v", file, r.Name, run.host)
			}
		}
	}
}

// TestRestore: what show printed brings the resource up again, and is what runs then.
func TestRestore(t *testing.T) {
	const saved = "testdata/adjust.show"
	t.Setenv("FAKE_DRBDSETUP_SHOW", saved)
	if got, stderr, code := ours("-c", saved, "-d", "adjust", "r0"); got != "" || code != 0 {
		t.Errorf("exit code %d, adjust wants to do\n%s%s", code, got, stderr)
	}
	got, stderr, code := ours("-c", saved, "-d", "up", "all")
	for _, want := range []string{
		"drbdsetup new-resource r0 0 --quorum=majority --on-no-quorum=io-error\n",
		"drbdsetup new-minor r0 2 1\n",
		"drbdsetup new-peer r0 1 --verify-alg=sha256 --_name=beta\n",
		"drbdsetup new-path r0 1 ipv4:10.0.0.1:7789 ipv4:10.0.0.2:7789\n",
		"drbdsetup peer-device-options r0 2 0 --resync-rate=10240k --c-plan-ahead=7 --bitmap=no\n",
		"drbdsetup attach 2 /dev/vg/r1 /dev/vg/md 0\n",
		"drbdsetup connect r0 2\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("up does not run %s", want)
		}
	}
	if code != 0 || t.Failed() {
		t.Errorf("exit code %d, up runs\n%s%s", code, got, stderr)
	}
}
