package adm

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// These tests ask the original what it would do and compare word for word.

const confDir = "../../../../testdata/conf"

var twiceBitmap = regexp.MustCompile(` --bitmap=no(.*) --bitmap=no`)

// overriddenBitmap is a written "bitmap yes", which 9.22 overrides and later releases do not.
var overriddenBitmap = regexp.MustCompile(`( --bitmap=yes.*) --bitmap=no`)

// drbdadm runs the original; DRBD's version is given because no module is loaded.
func drbdadm(t testing.TB, args ...string) (stdout string, code int) {
	t.Helper()
	path, err := exec.LookPath("drbdadm")
	if err != nil {
		t.Fatal("this test compares with drbdadm: apt-get install drbd-utils")
	}
	cmd := exec.Command(path, args...)
	cmd.Args[0] = "drbdadm" // it runs drbdsetup by the same path as itself
	cmd.Env = append(os.Environ(), "DRBD_DRIVER_VERSION_OVERRIDE=9.2.8")
	var out bytes.Buffer
	cmd.Stdout = &out
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		t.Fatal(err)
	}
	// It adds bitmap=no for a diskless peer to what the configuration says.
	text := twiceBitmap.ReplaceAllString(out.String(), "$1 --bitmap=no")
	return overriddenBitmap.ReplaceAllString(text, "$1"), cmd.ProcessState.ExitCode()
}

// ours runs urbdadm under its compatible name, found through PATH.
func ours(args ...string) (stdout, stderr string, code int) {
	var out, msg bytes.Buffer
	a := &app{stdin: strings.NewReader(""), stdout: &out, stderr: &msg}
	code = a.main(append([]string{"drbdadm"}, args...))
	return out.String(), msg.String(), code
}

// laterLines are lines that 9.22 does not print yet.
var laterLines = regexp.MustCompile(`(?m)^(\S*meta .* repair-md| *cmd-timeout-.*)\n`)

// diskBitmap is an option that 9.22 only knows of peer devices.
var diskBitmap = regexp.MustCompile(`(?m)^(\S*setup (?:attach|disk-options) .*) --bitmap=\w+`)

// as922 is what we print without what is newer than the original.
func as922(text string) string {
	return diskBitmap.ReplaceAllString(laterLines.ReplaceAllString(text, ""), "$1")
}

func compare(t *testing.T, args ...string) {
	t.Helper()
	want, wantCode := drbdadm(t, args...)
	got, stderr, code := ours(args...)
	got = as922(got)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-drbdadm +ours):\n%s\n%s", strings.Join(args, " "), diff, stderr)
	}
	if code != wantCode {
		t.Errorf("%s: exit code %d, drbdadm's is %d\n%s", strings.Join(args, " "), code, wantCode, stderr)
	}
}

// TestCommands has every command that prints or runs something.
func TestCommands(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	for _, words := range []string{
		"-d up r0", "-d up all", "-d up r1", "-d down all", "-d down all r0", "-d adjust r0", "-d adjust all", "-d attach r0/1",
		"-d detach r0", "-d connect r0", "-d disconnect r0:beta", "-d create-md all", "-d primary r0 --force",
		"-d secondary all", "-d invalidate r0", "-d invalidate r0/1", "-d invalidate-remote r0",
		"-d invalidate-remote r0:beta/1", "-d new-current-uuid --clear-bitmap r0/0", "-d status", "-d status r0",
		"-d cstate r0", "-d dstate r0", "-d role r0", "-d dump-md r0", "-d apply-al r0",
		"-d get-gi r0", "-d show-gi r0/0", "-d pause-sync r0", "-d resume-sync r0:beta",
		"-d suspend-io r0", "-d resume-io r0/0", "-d verify r0", "-d resize r0", "-d check-resize r0",
		"-d wait-connect r0", "-d wait-connect r0:beta", "-d wait-connect r0:beta/1", "-d wait-connect r0/1",
		"-d wait-sync r0", "-d wipe-md r0", "-d forget-peer r0:beta", "-d net-options r0", "-d disk-options r0",
		"-d peer-device-options r0", "-d new-peer r0", "-d del-peer r0", "-d new-path r0", "-d del-path r0",
		"-d new-resource r0", "-d new-minor r0", "-d del-minor r0", "-d fence-peer r0",
		"sh-nop", "sh-nop r0", "sh-resources", "sh-resource minor-5", "sh-dev r0", "sh-ll-dev r0", "sh-ip r0",
		"sh-minor r0", "sh-md-dev r0", "sh-md-idx r0", "sh-udev r0/0", "sh-udev minor-3", "sh-mod-parms",
		"sh-lr-of s-U", "-S sh-lr-of s-U", "-S -d up s-U", "-S -d up all", "-S sh-resources",
		"dump", "dump all", "dump-xml all", "dump r0", "dump r1 r0", "dump r0:beta", "dump-xml",
		// mistakes
		"-d up nosuch", "-d up r0/1", "-d up r0:foo", "-d cstate r0:foo", "-d new-current-uuid r0",
		"-d frobnicate r0", "-d primary --bogus r0", "-d up r0 --force", "-d primary r0 r0",
		// options of the lower tools
		"-d connect r0 --discard-my-data", "-d create-md r0/0 --max-peers=5", "-d create-md r0/0 --force",
		"-d --max-peers 7 -- --force create-md r0/0", "-d disconnect r0 --force", "-d attach r0/0 --size=10G",
		"-d -- --force primary r0", "-d resize r0/0 --size 10G",
		"-d detach r0/0 --force --diskless", "-d net-options r0:beta --protocol=B", "-d prim r0",
		"-n foo -d down all", "-d dstate all", "-d adjust --skip-disk r0", "-d adjust --skip-net r0",
		"-d peer-device-options r0:beta/0 --c-max-rate=1M", "-d verify r0 --start=0 --stop=10",
		"-d invalidate r0 --reset-bitmap=no", "-d --dry resize r0/0 --assume-c",
	} {
		compare(t, append([]string{"-c", "testdata/mixed.conf"}, strings.Fields(words)...)...)
	}
}

// differs lists where we differ on purpose: drbdadm 9.22 drives drbd-proxy, and
// prints (null) for a host without address.
var differs = map[string]bool{
	"12-linstor.res.conf dump-xml":   true,
	"16-proxy.conf -d adjust all":    true,
	"25-stacked-paths.conf dump-xml": true,
}

func TestConfigurations(t *testing.T) {
	files, err := filepath.Glob(confDir + "/*.conf")
	if err != nil || len(files) == 0 {
		t.Fatal("no configurations", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		node, _, _ := strings.Cut(strings.TrimPrefix(string(text), "# node: "), "\n")
		t.Setenv("__DRBD_NODE__", node)
		for _, words := range []string{"-d up all", "-S -d up all", "-d adjust all", "-d create-md all", "dump-xml", "-d new-path all", "sh-ip all", "sh-udev all"} {
			if !differs[filepath.Base(file)+" "+words] {
				compare(t, append([]string{"-c", file}, strings.Fields(words)...)...)
			}
		}
	}
}

// TestToolNames checks that the right tools are run under the right names.
func TestToolNames(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"urbdsetup", "drbdmeta"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct{ argv0, setup, meta string }{
		{"urbdadm", "urbdsetup", "urbdmeta"},
		{"drbdadm", "drbdsetup", "drbdmeta"},
		{dir + "/urbdadm", dir + "/urbdsetup", "urbdmeta"},
		{dir + "/drbdadm", "drbdsetup", dir + "/drbdmeta"},
	} {
		a := &app{name: filepath.Base(tc.argv0), opts: &options{}}
		a.findTools(tc.argv0)
		if a.setup.path != tc.setup || a.meta.path != tc.meta {
			t.Errorf("%s runs %s and %s, want %s and %s", tc.argv0, a.setup.path, a.meta.path, tc.setup, tc.meta)
		}
	}
}
