package check

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// TestInstall: what a machine gets is there, developers' programs are not, and uninstall
// leaves nothing but what was there before. Programs stand in for those that are built.
func TestInstall(t *testing.T) {
	top, err := root()
	if err != nil {
		t.Fatal(err)
	}
	bin, dest := t.TempDir(), t.TempDir()
	for _, name := range []string{"urbd", "urbd-exporter", "urbdadm", "urbdsetup", "urbdmeta"} {
		if err := os.WriteFile(filepath.Join(bin, name), nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	run := func(target string, more ...string) {
		t.Helper()
		args := append([]string{"-s", "-C", top, "-o", "build", target, "BIN=" + bin, "DESTDIR=" + dest, "HOST=true"}, more...)
		if out, err := exec.Command("make", args...).CombinedOutput(); err != nil {
			t.Fatalf("make %s: %v\n%s", target, err, out)
		}
	}
	theirs := filepath.Join(dest, "usr/local/sbin/drbdmon")
	if err := os.MkdirAll(filepath.Dir(theirs), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(theirs, nil, 0o755); err != nil {
		t.Fatal(err)
	}

	run("install", "DRBD_NAMES=1")
	there := installed(t, dest)
	for _, name := range []string{
		"sbin/urbd", "sbin/urbd-exporter", "sbin/urbdadm", "sbin/drbdadm", "sbin/drbdsetup", "lib/systemd/system/urbd@.service", "lib/systemd/system/urbd-promoter@.service", "lib/udev/rules.d/65-urbd.rules",
		"lib/systemd/system/urbd-scrub.timer", "lib/systemd/system/urbd-scrub.service", "lib/systemd/system/urbd-backup@.service", "lib/systemd/system/urbd-witness.service", "lib/systemd/system/urbd-notify.service",
		"share/man/man8/urbdadm.8", "share/man/man5/urbd.conf.5", "share/bash-completion/completions/urbdsetup", "share/doc/urbd/urbd.conf", "share/doc/urbd/NOTICES",
		"share/doc/urbd/README.md", "share/doc/urbd/docs/first-steps.md", "share/doc/urbd/docs/internals/protocol.md",
	} {
		if !slices.Contains(there, "usr/local/"+name) {
			t.Errorf("%s is missing", name)
		}
	}

	run("uninstall")
	if left := installed(t, dest); !slices.Equal(left, []string{"usr/local/sbin/drbdmon"}) {
		t.Errorf("uninstall leaves %q", left)
	}
}

// installed lists what is no folder below dir.
func installed(t *testing.T, dir string) (all []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			rel, _ := filepath.Rel(dir, name)
			all = append(all, rel)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
