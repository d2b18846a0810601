package uring

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// workers counts the kernel's worker threads of this thread.
func workers(t *testing.T) (n int) {
	t.Helper()
	names, err := filepath.Glob("/proc/self/task/*/comm")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range names {
		text, _ := os.ReadFile(f) // a thread may have ended
		if strings.TrimSpace(string(text)) == fmt.Sprintf("iou-wrk-%d", unix.Gettid()) {
			n++
		}
	}
	return n
}

// keepsLastWorker reports whether a kernel release is known to have the change "io_uring/io-wq: apply the current cpuset
// to new workers". Such a kernel takes an empty set of CPUs for all CPUs, so no call ends its last idle worker.
func keepsLastWorker(release string) bool {
	var patch int
	_, err := fmt.Sscanf(release, "6.12.%d", &patch)
	return err == nil && patch >= 120
}

// A flush needs a worker, which ends when there is nothing more to do, and another one
// comes for the next.
func TestDismissIdleWorkers(t *testing.T) {
	t.Parallel()
	r, h := newRing(t, Options{})
	if err := r.DismissIdleWorkers(); err != nil {
		t.Fatal(err)
	}
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var system unix.Utsname
	if err := unix.Uname(&system); err != nil {
		t.Fatal(err)
	}
	release := unix.ByteSliceToString(system.Release[:])
	for range 2 {
		r.SQE().Fsync(int(f.Fd()), false).SetToken(h.token(0, 0))
		if c := await(t, r, h, 1); c[0].res != 0 {
			t.Fatalf("fsync: %v", unix.Errno(-c[0].res))
		}
		h.got = nil
		if workers(t) == 0 { // how many is the kernel's choice
			t.Fatal("no worker after a flush")
		}
		if keepsLastWorker(release) {
			t.Skipf("Linux %s cannot end its last idle worker (see docs/internals/performance.md)", release)
		}
		for end := time.Now().Add(time.Minute); workers(t) > 0; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("the idle worker did not end within a minute; this kernel may belong in keepsLastWorker")
			}
		}
	}
}
