package adm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/md"
)

// fakeTools puts an urbdsetup and an urbdmeta beside urbdadm that log their
// arguments and end as the script's case says. It returns urbdadm's path.
func fakeTools(t *testing.T, cases string) (argv0, log string) {
	t.Helper()
	dir := t.TempDir()
	log = filepath.Join(dir, "log")
	script := "#!/bin/sh\necho \"${0##*/} $*\" >>" + log + "\ncase \"${0##*/} $*\" in\n" + cases + "\nesac\nexit 0\n"
	for _, name := range []string{"urbdsetup", "urbdmeta"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "urbdadm"), log
}

func logged(t *testing.T, log string) string {
	t.Helper()
	text, err := os.ReadFile(log)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return string(text)
}

// TestMain keeps the tests out of the machine's own run-time state.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "urbdadm")
	if err != nil {
		panic(err)
	}
	runDir = dir
	readSuperblock = func(*config.Volume, bool) (md.Superblock, error) { return md.Superblock{}, errors.ErrUnsupported } // The disks are made up.
	prepareChecksums = func(context.Context, uint32, genl.ChecksumsChange) {}
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// ownRunDir gives a test run-time state of its own. Later tests have theirs again: what
// they register would make its folder anew when it is gone.
func ownRunDir(t *testing.T) {
	before := runDir
	runDir = t.TempDir()
	t.Cleanup(func() { runDir = before })
}

func run(argv0 string, args ...string) (stdout, stderr string, code int) {
	var out, msg bytes.Buffer
	a := &app{stdin: strings.NewReader(""), stdout: &out, stderr: &msg}
	code = a.main(append([]string{argv0, "-c", "testdata/mixed.conf"}, args...))
	return out.String(), msg.String(), code
}

func TestExitCodes(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	for _, tc := range []struct {
		name, cases, args string
		code              int
		calls             string // what was run, "" to skip the comparison
	}{
		{"success", "", "primary r0", 0, "urbdsetup primary r0\n"},
		{"code of the child", "*) exit 17;;", "primary r0", 17, ""},
		{"worst code of two", `"urbdsetup primary r0") exit 11;; "urbdsetup primary r1") exit 10;;`, "primary r0 r1", 11, "urbdsetup primary r0\nurbdsetup primary r1\n"},
		{"20 ends at once", `"urbdsetup primary r0") exit 20;;`, "primary r0 r1", 20, "urbdsetup primary r0\n"},
		{"killed", "*) kill -9 $$;;", "primary r0", 20, ""},
		{"staged failure is 1", `*new-minor*) exit 10;;`, "up r1", 1, "urbdsetup show r1\nurbdsetup new-resource r1 1 --auto-promote=no\nurbdsetup new-minor r1 3 0\nurbdsetup show r1\n"},
		{"no connect after a failed attach", `*attach*) exit 10;;`, "up r1", 1, ""},
		{"apply-al may fail", `*apply-al*) exit 20;;`, "attach r1", 0, "urbdmeta 3 v09 /dev/b flex-external --node-id=1 repair-md\nurbdmeta 3 v09 /dev/b flex-external apply-al\nurbdsetup attach 3 /dev/a /dev/b flexible --al-extents=300\n"},
		{"dstate falls back", `urbdsetup*) exit 10;;`, "dstate r1", 0, "urbdsetup dstate 3\nurbdmeta 3 v09 /dev/b flex-external dstate\n"},
		{"dstate falls back without a server", `urbdsetup*) exit 20;;`, "dstate r1", 0, "urbdsetup dstate 3\nurbdmeta 3 v09 /dev/b flex-external dstate\n"},
		{"outdate: 17 is final", `urbdsetup*) exit 17;;`, "outdate r1", 17, "urbdsetup outdate 3\n"},
		{"outdate of a detached disk", `urbdsetup*) exit 5;;`, "outdate r1", 0, "urbdsetup outdate 3\nurbdmeta 3 v09 /dev/b flex-external outdate\n"},
		{"down of what is not configured", `*"show r9") echo 'resource "r9" { _this_host { node-id 0; } }';;`, "down r9", 0, "urbdsetup show r9\nurbdsetup down r9\n"},
		{"more of the status", "", "status r0 -v", 0, "urbdsetup status r0 --verbose\n"},
		{"the status as it changes", "", "status r0 --watch", 0, "urbdsetup status r0 --watch\n"},
		{"that of all", "", "status all --watch", 0, "urbdsetup status --watch\n"},
		{"that of two", "", "status r0 r1 --watch", 1, ""},
		{"role of a peer", `*peer-role*) exit 10;;`, "role r0:beta", 10, "urbdsetup peer-role r0 1\nurbdsetup show r0\n"},
		{"unknown resource", "", "down r9", 1, "urbdsetup show r9\n"},
		{"handler not configured", "", "split-brain r0", 0, ""},
		{"nothing is taken down that may have been up", `*show*) exit 20;; *new-peer*) exit 10;;`, "up r1", 1, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			argv0, log := fakeTools(t, tc.cases)
			_, stderr, code := run(argv0, strings.Fields(tc.args)...)
			if code != tc.code {
				t.Errorf("exit code %d, want %d\n%s", code, tc.code, stderr)
			}
			if calls := logged(t, log); tc.calls != "" && calls != tc.calls {
				t.Errorf("ran\n%swant\n%s", calls, tc.calls)
			}
			if strings.Contains(tc.name, "may have been up") && strings.Count(logged(t, log), "show") != 1 {
				t.Errorf("looked for a way back:\n%s", logged(t, log))
			}
			if strings.Contains(logged(t, log), "connect r1") && strings.Contains(tc.name, "no connect") {
				t.Error("connected after a failed attach")
			}
		})
	}
}

// TestStages makes the first resource fail early: nothing more is done to it, and the second one comes up.
func TestStages(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	argv0, log := fakeTools(t, `*"new-resource r0"*) exit 10;;`)
	ownRunDir(t)
	_, stderr, code := run(argv0, "up", "all")
	got := logged(t, log)
	if strings.Contains(got, "new-minor r0") || !strings.Contains(got, "urbdsetup connect r1") || code != 1 || !strings.Contains(stderr, "r0: skipped due to earlier error") {
		t.Errorf("exit code %d, ran\n%s%s", code, got, stderr)
	}
	for _, name := range []string{"r0", "minor-3"} {
		if file, err := os.Readlink(linkOf(name)); err != nil || filepath.Base(file) != "mixed.conf" {
			t.Errorf("the configuration of %s is registered as %q, %v", name, file, err)
		}
	}
}

func TestProgress(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	argv0, _ := fakeTools(t, `*"show"*) exit 10;; *new-minor*) exit 11;;`)
	stdout, _, code := run(argv0, "adjust-with-progress", "r1")
	want := "[\n     create res: r1\n   prepare disk: r1 r1:failed(new-minor:11)\n    prepare net: r1 [skipped:r1]\n" +
		"     adjust net: r1 [skipped:r1]\nadjust peer_devices: r1 [skipped:r1]\n    adjust disk: r1 [skipped:r1] [skipped:r1] [skipped:r1]\nattempt to connect: r1 [skipped:r1]\n]\n"
	if stdout != want || code != 1 {
		t.Errorf("exit code %d, printed\n%s\nwant\n%s", code, stdout, want)
	}
}

func TestHandlerEnvironment(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	t.Setenv("DRBD_MINOR", "77") // as the server says
	conf := filepath.Join(t.TempDir(), "conf")
	text := `global { disable-ip-verification; } resource r0 { handlers { split-brain "echo $DRBD_RESOURCE $DRBD_MINOR $DRBD_VOLUME $DRBD_LL_DISK $DRBD_MY_NODE_ID $DRBD_NODE_ID_1 $DRBD_PEER; exit 3"; }
		device minor 5; disk /dev/x; on alpha { node-id 0; address 10.0.0.1:1; } on beta { node-id 1; address 10.0.0.2:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	a := &app{stdin: strings.NewReader(""), stdout: &out, stderr: &bytes.Buffer{}}
	ownRunDir(t)
	if err := os.Symlink(conf, linkOf("r0")); err != nil {
		t.Fatal(err)
	}
	code := a.main([]string{"urbdadm", "split-brain", "r0"}) // finds conf by the link
	if want := "r0 77 0 /dev/x 0 beta beta\n"; out.String() != want || code != 3 {
		t.Errorf("exit code %d, handler saw %q, want %q", code, out.String(), want)
	}
}

// TestAddressesHere refuses to bring up a resource whose address this host
// doesn't have.
func TestAddressesHere(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	conf := filepath.Join(t.TempDir(), "conf")
	text := `resource r0 { device minor 5; disk /dev/x; on alpha { node-id 0; address 192.0.2.77:1; } on beta { node-id 1; address 192.0.2.78:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]int{"up r0": 10, "dump": 10, "dump all": 10, "dump r0": 0} {
		_, stderr, code := run("urbdadm", append([]string{"-c", conf}, strings.Fields(command)...)...)
		if code != want || !strings.Contains(stderr, "IP 192.0.2.77 not found on this host.") || !strings.Contains(stderr, "via outside-address ipv4 192.0.2.77:1;") {
			t.Errorf("%s: exit code %d\n%s", command, code, stderr)
		}
	}
}

// TestHelp makes sure that every command has an example that works.
func TestHelp(t *testing.T) {
	for i := range commands {
		c := &commands[i]
		stdout, _, code := ours("help", c.name)
		if code != 0 || !strings.Contains(stdout, "EXAMPLE:\n  drbdadm "+c.example) || c.help == "" {
			t.Errorf("help %s: exit code %d\n%s", c.name, code, stdout)
		}
		o, err := parseArgs(strings.Fields(c.example))
		if err != nil || o.command != c.name {
			t.Errorf("the example %q of %s: command %q, %v", c.example, c.name, o.command, err)
		}
	}
}

// TestUnknownCommand names the nearest one, if there is one.
func TestUnknownCommand(t *testing.T) {
	for word, want := range map[string]string{"stauts": "status", "adjsut": "adjust", "secundary": "secondary", "conect": "connect", "frobnicate": ""} {
		stdout, stderr, code := ours(word, "r0")
		hint := "did you mean '" + want + "'? "
		if want == "" {
			hint = ""
		}
		if code != 1 || stdout != "" || stderr != "drbdadm: Unknown command '"+word+"'\n"+hint+"'drbdadm --help' lists the commands\n" {
			t.Errorf("%s: exit code %d\n%s%s", word, code, stdout, stderr)
		}
	}
}

func TestTimeout(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	argv0, _ := fakeTools(t, "*) exec sleep 100;;")
	conf := filepath.Join(t.TempDir(), "conf")
	text := `global { disable-ip-verification; cmd-timeout-short 1; }
resource r0 { device minor 5; disk none; on alpha { node-id 0; address 10.0.0.1:1; } on beta { node-id 1; address 10.0.0.2:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	_, stderr, code := run(argv0, "-c", conf, "role", "r0")
	if code != 20 || !strings.Contains(stderr, "did not terminate within 1 seconds") {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}

// A daemon that is slow to answer is not a daemon without the resource.
func TestAdjustChangesNothingAfterATimeout(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	argv0, log := fakeTools(t, `"urbdsetup show"*) exec sleep 100;;`)
	conf := filepath.Join(t.TempDir(), "conf")
	text := `global { disable-ip-verification; cmd-timeout-short 1; }
resource r0 { device minor 5; disk none; on alpha { node-id 0; address 10.0.0.1:1; } on beta { node-id 1; address 10.0.0.2:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	_, stderr, code := run(argv0, "-c", conf, "adjust", "r0")
	if calls := logged(t, log); code == 0 || strings.Contains(calls, "new-") || !strings.Contains(stderr, "has not said what it runs") {
		t.Errorf("exit code %d after the calls\n%s\n%s", code, calls, stderr)
	}
}

// TestNoTLS: nothing is begun that would send in clear what is to be encrypted.
func TestNoTLS(t *testing.T) {
	defer func(was func() error) { kernelTLS = was }(kernelTLS)
	kernelTLS = func() error { return errors.New("nothing is sent in clear") }
	t.Setenv("__DRBD_NODE__", "alpha")
	conf := filepath.Join(t.TempDir(), "conf")
	text := `global { disable-ip-verification; } common { net { tls yes; } } resource r0 { device minor 5; disk /dev/x; meta-disk internal;
		on alpha { node-id 0; address 10.0.0.1:1; } on beta { node-id 1; address 10.0.0.2:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]int{"up": exitConfig, "adjust": exitConfig, "new-peer": exitConfig, "net-options": exitConfig, "net-options --tls=no": 0, "dump": 0, "secondary": 0, "down": 0} {
		argv0, log := fakeTools(t, "")
		_, stderr, code := run(argv0, append([]string{"-c", conf}, append(strings.Fields(command), "r0")...)...)
		if code != want || want != 0 && (!strings.Contains(stderr, "conf:1:") || !strings.Contains(stderr, "in clear") || logged(t, log) != "") {
			t.Errorf("%s: exit code %d, ran %q\n%s", command, code, logged(t, log), stderr)
		}
		if said := strings.Contains(stderr, "in clear"); strings.Contains(stderr, "no effect") || said != (want != 0 || command == "dump") {
			t.Errorf("%s says\n%s", command, stderr)
		}
	}
}

// TestSwitchToTLS: the connection is made anew, and not at all if the option is refused.
func TestSwitchToTLS(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	defer func(was func() error) { kernelTLS = was }(kernelTLS)
	kernelTLS = func() error { return nil }
	conf := filepath.Join(t.TempDir(), "conf")
	text := `global { disable-ip-verification; } resource r0 { net { tls yes; } device minor 1; disk /dev/x; meta-disk internal;
		on alpha { node-id 0; address 10.0.0.1:1; } on bravo { node-id 1; address 10.0.0.2:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	show := "*\"show r0\") cat <<'END'\n" + fmt.Sprintf(pairRunning, "10.0.0.1:1", "10.0.0.2:1") + "END\n;;"
	const tried = "urbdsetup show r0\nurbdsetup status r0 --json\nurbdsetup disconnect r0 1\nurbdsetup net-options r0 1 --set-defaults --_name=bravo --tls=yes\n"
	for _, command := range []string{"adjust", "adjust-with-progress"} {
		for refusal, want := range map[string]string{"": tried + "urbdsetup connect r0 1\n", "*net-options*) exit 10;;": tried} {
			argv0, log := fakeTools(t, show+refusal)
			run(argv0, "-c", conf, command, "r0")
			if command == "adjust" && refusal != "" {
				want += "urbdsetup show r0\n" // It looks for steps to take back.
			}
			if got := logged(t, log); got != want {
				t.Errorf("%s ran\n%swant\n%s", command, got, want)
			}
		}
	}
}
