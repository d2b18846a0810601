package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// result is what a run of a tool left behind.
type result struct {
	code           int
	stdout, stderr string
}

// urbdmeta runs the tool inside the test.
func urbdmeta(t testing.TB, stdin string, args ...string) result {
	t.Helper()
	var out, errs bytes.Buffer
	e := testEnv(t, stdin, &out, &errs, args)
	return result{e.main(), out.String(), errs.String()}
}

// testEnv keeps the tool away from the machine's own directories.
func testEnv(t testing.TB, stdin string, out, errs io.Writer, args []string) *env {
	t.Helper()
	return &env{
		stdin: strings.NewReader(stdin), stdout: out, stderr: errs,
		argv:   append([]string{"urbdmeta"}, args...),
		runDir: t.TempDir(),
		varLib: []string{t.TempDir()},

		isForDRBDAdm: true, // The tests compare the disks with those of drbdmeta.
		now:          func() time.Time { return time.Unix(0, 0) },
	}
}

// drbdmeta runs the original. Without it the test is skipped, except where
// URBD_REQUIRE_TOOLS says that it has to be there.
func drbdmeta(t testing.TB, args ...string) result {
	t.Helper()
	tool, err := exec.LookPath("drbdmeta")
	if err != nil {
		if os.Getenv("URBD_REQUIRE_TOOLS") != "" {
			t.Fatal("drbdmeta is missing: install drbd-utils")
		}
		t.Skip("drbdmeta is missing: install drbd-utils")
	}
	var out, errs bytes.Buffer
	cmd := exec.Command(tool, args...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	var exit *exec.ExitError
	if err := cmd.Run(); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return result{cmd.ProcessState.ExitCode(), out.String(), errs.String()}
}

// sparse makes an empty file.
func sparse(t testing.TB, size int64) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "disk")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	return name
}

// clone copies the meta data, not the holes.
func clone(t testing.TB, name string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "clone")
	if out, err := exec.Command("cp", "--sparse=always", name, to).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v\n%s", err, out)
	}
	return to
}

// window is how much at the start and at the end of a device is compared: more
// than the meta data of any device in these tests.
const window = 2 << 20

// same compares the places where two files may have meta data.
func same(t testing.TB, a, b string) {
	t.Helper()
	sizeA, x := ends(t, a)
	sizeB, y := ends(t, b)
	if sizeA != sizeB {
		t.Fatalf("%d bytes, drbdmeta has %d", sizeA, sizeB)
	}
	for i := range x {
		if x[i] != y[i] {
			t.Fatalf("byte %#x, %#x from the end: %#02x, drbdmeta has %#02x", i, len(x)-i, x[i], y[i])
		}
	}
}

// ends reads the start and the end of a file.
func ends(t testing.TB, name string) (size int64, both []byte) {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	stat, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	size = stat.Size()
	both = make([]byte, min(size, 2*window))
	for part, at := range map[int]int64{0: 0, len(both) / 2: size - int64(len(both)-len(both)/2)} {
		if _, err := f.ReadAt(both[part:part+len(both)/2], at); err != nil && err != io.EOF {
			t.Fatal(err)
		}
	}
	return size, both
}

// on opens a file with meta data for the test to change.
func on(t testing.TB, name string, p md.Placement, do func(*mdfile.File)) {
	t.Helper()
	d, err := openDevice(name, true, false)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	f, err := mdfile.Open(mdfile.Location{Device: d, Placement: p, Capacity: d.size})
	if err != nil {
		t.Fatal(err)
	}
	do(f)
}

func must(t testing.TB, r result) result {
	t.Helper()
	if r.code != 0 {
		t.Fatalf("exit %d\n%s%s", r.code, r.stdout, r.stderr)
	}
	return r
}
