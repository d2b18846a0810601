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
	for range 2 {
		r.SQE().Fsync(int(f.Fd()), false).SetToken(h.token(0, 0))
		if c := await(t, r, h, 1); c[0].res != 0 {
			t.Fatalf("fsync: %v", unix.Errno(-c[0].res))
		}
		h.got = nil
		if workers(t) == 0 { // how many is the kernel's choice
			t.Fatal("no worker after a flush")
		}
		for end := time.Now().Add(time.Minute); workers(t) > 0; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("the worker stays")
			}
		}
	}
}
