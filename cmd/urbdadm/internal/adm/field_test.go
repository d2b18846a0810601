package adm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCommandsOfHowTos: lines that guides and programs have used for years.
func TestCommandsOfHowTos(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}
	pair := write("pair.res", `global { disable-ip-verification; } resource r0 { device /dev/drbd1; meta-disk internal;
		on alpha { address 10.0.0.1:7701; disk /dev/x; } on bravo { address 10.0.0.2:7701; disk /dev/x; } }`)
	numbered := write("numbered.res", `global { disable-ip-verification; } resource r0 { volume 0 { device /dev/drbd1; disk /dev/x; meta-disk internal; }
		on alpha { address 10.0.0.1:7701; } on bravo { address 10.0.0.2:7701; } }`)
	common := write("common.conf", "global { usage-count no; }\ncommon { net { protocol A; } }\n")
	for _, c := range []struct {
		conf, args string
		code       int
		ran        string
	}{
		{pair, "new-current-uuid --clear-bitmap r0", 0, "urbdsetup new-current-uuid 1 --clear-bitmap\n"},
		{pair, "-- --clear-bitmap new-current-uuid r0", 0, "urbdsetup new-current-uuid 1 --clear-bitmap\n"},
		{numbered, "new-current-uuid --clear-bitmap r0", 1, ""},
		{pair, "-- --max-peers=3 create-md r0", 0, "urbdmeta 1 v09 /dev/x internal create-md 3\n"},
		{pair, "-- --max-peers 3 --force create-md r0", 0, "urbdmeta 1 v09 /dev/x internal create-md 3 --force\n"},
		{pair, "-- --overwrite-data-of-peer primary r0", 0, "urbdsetup primary r0 --overwrite-data-of-peer\n"},
		{common, "dump all", 0, ""},
	} {
		argv0, log := fakeTools(t, "")
		stdout, stderr, code := run(argv0, append([]string{"-c", c.conf}, strings.Fields(c.args)...)...)
		if code != c.code || logged(t, log) != c.ran {
			t.Errorf("%s: exit code %d, ran %q, want %d, %q\n%s", c.args, code, logged(t, log), c.code, c.ran, stderr)
		}
		if c.conf == common && !strings.Contains(stdout, "protocol") {
			t.Errorf("%s printed %q", c.args, stdout)
		}
	}
}

// TestNewerTools: what drbdadm learned after 9.22, which the other tests ask.
func TestNewerTools(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	for args, want := range map[string]string{
		"create-md r0/0 --force --uptodate --initial-current-uuid=generate": "urbdmeta 1 v09 /dev/vg/r0 internal create-md 1 --force --uptodate --initial-current-uuid=generate\n",
		"--max-peers 7 --bitmap-block-size 4096 -- --force create-md r0/0":  "urbdmeta 1 v09 /dev/vg/r0 internal create-md 7 --bitmap-block-size=4096 --force\n",
		"create-md r0/0 --effective-size=1G":                                "urbdmeta 1 v09 /dev/vg/r0 internal create-md 1 --effective-size=1G --diskful-peers=1\n",
		"create-md r0/0 --effective-size=1G --diskful-peers=2":              "urbdmeta 1 v09 /dev/vg/r0 internal create-md 1 --effective-size=1G --diskful-peers=2\n",
		"dump-superblock r0/0":                     "urbdmeta 1 v09 /dev/vg/r0 internal dump-superblock --output-format=json\n",
		"dump-superblock r0/0 --output-format=hex": "urbdmeta 1 v09 /dev/vg/r0 internal dump-superblock --output-format=hex\n",
		"repair-md r0/0 --tentative":               "urbdmeta 1 v09 /dev/vg/r0 internal repair-md --tentative\n",
		"peer-role r0:beta":                        "urbdsetup peer-role r0 1\n",
		"forget-peer r0:beta --force":              "urbdsetup forget-peer r0 1\n",
		"disk-options r0/0 --bitmap=no":            "urbdsetup disk-options 1 --on-io-error=detach --bitmap=no\n",
		"dump-md r0/0 --quiet":                     "urbdmeta 1 v09 /dev/vg/r0 internal dump-md --quiet\n",
		"sh-list-adjustable r0 --skip-disk":        "urbdsetup show r0\n",
	} {
		argv0, log := fakeTools(t, "")
		_, stderr, code := run(argv0, append([]string{"-c", "testdata/adjust.conf"}, strings.Fields(args)...)...)
		if got := logged(t, log); got != want || code != 0 {
			t.Errorf("%s: exit code %d, ran %swant %s%s", args, code, got, want, stderr)
		}
	}
}

// TestMetaDataFor84: told to stand for DRBD 8.4, create-md makes what that can take over.
func TestMetaDataFor84(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	t.Setenv("DRBD_DRIVER_VERSION_OVERRIDE", "8.4.11")
	argv0, log := fakeTools(t, "")
	_, stderr, _ := run(argv0, "-c", "testdata/adjust.conf", "create-md", "--force", "r0/0")
	if got := logged(t, log); got != "urbdmeta 1 v08 /dev/vg/r0 internal create-md --force\n" {
		t.Error(got, stderr)
	}
}

// TestBeforeUp: who forgot up hears of it.
func TestBeforeUp(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	const hint = "r1 is not up: 'urbdadm up r1' brings it up.\n"
	for _, c := range []struct {
		cases, args string
		hint        bool
	}{
		{`*) exit 10;;`, "detach r1", true},
		{`*) exit 10;;`, "role r1", true},
		{`*show*) echo 'resource "r1" { _this_host { node-id 0; } }';; *) exit 10;;`, "detach r1", false},
		{`*) exit 10;;`, "primary r1", false}, // the setup tool says it
		{`*) exit 11;;`, "detach r1", false},
	} {
		argv0, _ := fakeTools(t, c.cases)
		if _, stderr, _ := run(argv0, strings.Fields(c.args)...); strings.Contains(stderr, hint) != c.hint {
			t.Errorf("%s with %s:\n%s", c.args, c.cases, stderr)
		}
	}
}

// TestSharedSecret: neither the arguments of the setup tool nor messages have it. A
// dry run prints what can be run by hand.
func TestSharedSecret(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	conf := filepath.Join(t.TempDir(), "conf")
	text := `global { disable-ip-verification; } resource r0 { device minor 5; disk /dev/x; meta-disk internal;
		net { cram-hmac-alg sha256; shared-secret "s3cret"; }
		on alpha { node-id 0; address 10.0.0.1:1; } on beta { node-id 1; address 10.0.0.2:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, cases := range []string{"*) exit 10;;", "*) kill -9 $$;;", "*) test \"$URBD_SHARED_SECRET\" = s3cret || exit 9; exit 0;;"} {
		argv0, log := fakeTools(t, cases)
		stdout, stderr, code := run(argv0, "-c", conf, "-v", "new-peer", "r0")
		if strings.Contains(stdout+stderr+logged(t, log), "s3cret") || !strings.Contains(stdout, "--shared-secret=...") {
			t.Errorf("%s: ran %s\n%s\n%s", cases, logged(t, log), stdout, stderr)
		}
		if strings.Contains(cases, "test") != (code == 0) {
			t.Errorf("%s: exit code %d\n%s", cases, code, stderr)
		}
	}
	argv0, _ := fakeTools(t, "")
	if stdout, _, _ := run(argv0, "-c", conf, "-d", "new-peer", "r0"); !strings.Contains(stdout, "--shared-secret=s3cret") {
		t.Errorf("dry run: %s", stdout)
	}
}

// TestUnusedSecret: a secret that nobody is asked for protects nothing.
func TestUnusedSecret(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	for net, warned := range map[string]bool{`shared-secret "x";`: true, `shared-secret "x"; cram-hmac-alg sha256;`: false, ``: false} {
		conf := filepath.Join(t.TempDir(), "conf")
		text := `global { disable-ip-verification; } common { net { ` + net + ` } } resource r0 { device minor 5; disk /dev/x; meta-disk internal;
			on alpha { node-id 0; address 10.0.0.1:1; } on beta { node-id 1; address 10.0.0.2:1; } }`
		if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		argv0, _ := fakeTools(t, "")
		if _, stderr, _ := run(argv0, "-c", conf, "sh-nop"); strings.Contains(stderr, "conf:1: without cram-hmac-alg, kernel DRBD cannot prove") != warned {
			t.Errorf("%s\n%s", net, stderr)
		}
	}
}

// Quorum counts for two nodes, too: a Primary that loses its only peer loses quorum. Nobody
// is told otherwise.
func TestQuorumOfTwo(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	conf := filepath.Join(t.TempDir(), "conf")
	text := `global { disable-ip-verification; } resource r0 { options { quorum majority; } device minor 5; disk /dev/x; meta-disk internal;
		on alpha { node-id 0; address 10.0.0.1:1; } on beta { node-id 1; address 10.0.0.2:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	argv0, _ := fakeTools(t, "")
	if _, stderr, code := run(argv0, "-c", conf, "sh-nop"); code != 0 || strings.Contains(stderr, "quorum") {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}

// The daemon logs what urbdadm says of a handler that has failed.
func TestPasswordOfAHandler(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	conf := filepath.Join(t.TempDir(), "conf")
	text := `global { disable-ip-verification; } resource r0 { device minor 5; disk /dev/x; meta-disk internal;
		handlers { pri-lost "PASSWORD=s3cret cat /proc/$$/cmdline; exit 3"; }
		on alpha { node-id 0; address 10.0.0.1:1; } on beta { node-id 1; address 10.0.0.2:1; } }`
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	argv0, _ := fakeTools(t, "")
	stdout, stderr, code := run(argv0, "-c", conf, "-v", "pri-lost", "r0")
	if code != 3 || strings.Contains(stdout+stderr, "s3cret") || !strings.Contains(stderr, `cat\ SECRET`) {
		t.Errorf("exit code %d\n%s\n%s", code, stdout, stderr)
	}
}
