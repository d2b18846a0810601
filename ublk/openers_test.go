package ublk

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// newLoop makes a loop device of 16 MiB.
func newLoop(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, 16<<20); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("losetup", "--find", "--show", path).CombinedOutput()
	if err != nil {
		t.Skipf("no loop devices here (TestGuestClaim has a real disk): %s", out)
	}
	dev := strings.TrimSpace(string(out))
	t.Cleanup(func() {
		if out, err := exec.Command("losetup", "--detach", dev).CombinedOutput(); err != nil {
			t.Errorf("losetup --detach %s: %s", dev, out)
		}
	})
	return dev
}

// TestOpeners opens and closes a disk in all ways, and looks in between.
func TestOpeners(t *testing.T) {
	dev, other := newLoop(t), newLoop(t)
	o := NewOpeners()
	defer o.Close()
	o.count = filepath.Join(t.TempDir(), "refcnt")
	references := func(n string) { // the loop driver's are not shown
		t.Helper()
		if err := os.WriteFile(o.count, []byte(n), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	references("1")
	expect := func(when string, want bool) {
		t.Helper()
		if got := o.InUse([]string{dev, other, "/dev/nowhere"}); got[dev] != want || got[other] || got["/dev/nowhere"] {
			t.Errorf("%s: %v", when, got)
		}
	}
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", args, out)
		}
	}
	expect("unused", false)
	stop := holdOpen(t, dev)
	expect("open", true)
	expect("open still", true)
	stop()
	expect("closed", false)

	run("mkfs.ext4", "-q", dev)
	dir := filepath.Join(t.TempDir(), "with space")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	run("mount", dev, dir)
	references("2")
	expect("mounted", true)
	run("umount", dir)
	references("1")
	expect("unmounted", false)
}

// Who follows some disks need not look when another one is opened.
func TestOpenersTouched(t *testing.T) {
	dev, other := newLoop(t), newLoop(t)
	o := NewOpeners()
	defer o.Close()
	o.count = filepath.Join(t.TempDir(), "refcnt")
	references := func(n string) {
		t.Helper()
		if err := os.WriteFile(o.count, []byte(n), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when, path string, want bool) {
		t.Helper()
		if o.Changes(); o.Touched([]string{path}) != want {
			t.Errorf("%s: %s is touched: %v", when, path, !want)
		}
	}
	references("1")
	o.InUse([]string{dev})
	expect("never asked about", other, true)
	o.InUse([]string{dev, other})
	stop := holdOpen(t, dev)
	references("2")
	expect("another one is opened", other, false)
	if !o.InUse([]string{dev})[dev] {
		t.Error("the open is not seen by who asks")
	}
	stop()
	expect("closed", dev, true)
	references("3")
	expect("opened by a node elsewhere", other, true)
}

// holdOpen has a process that is nobody's child here keep a disk open.
func holdOpen(t *testing.T, dev string) (stop func()) {
	t.Helper()
	cmd := exec.Command("sh", "-c", `exec 4<&0; sh -c 'echo; read x' <&4 3<"$0" & wait`, dev)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return func() {
		in.Close()
		_ = cmd.Wait() // read found the end
	}
}

// BenchmarkOpeners is the cost of a status while nothing changes, and of a look at all
// processes.
func BenchmarkOpeners(b *testing.B) {
	paths := []string{newLoop(b)}
	o := NewOpeners()
	defer o.Close()
	o.count = filepath.Join(b.TempDir(), "refcnt")
	if err := os.WriteFile(o.count, nil, 0o600); err != nil {
		b.Fatal(err)
	}
	b.Run("unchanged", func(b *testing.B) {
		for b.Loop() {
			o.InUse(paths)
		}
	})
	b.Run("look", func(b *testing.B) {
		for b.Loop() {
			openDevices()
		}
	})
}
