package uring

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// workers returns the ids of the kernel's worker threads of this thread.
func workers(t *testing.T) (ids []int) {
	t.Helper()
	names, err := filepath.Glob("/proc/self/task/*/comm")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range names {
		text, _ := os.ReadFile(f) // a thread may have ended
		if strings.TrimSpace(string(text)) == fmt.Sprintf("iou-wrk-%d", unix.Gettid()) {
			id, err := strconv.Atoi(filepath.Base(filepath.Dir(f)))
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, id)
		}
	}
	return ids
}

// cpusOf returns the CPUs on which a thread may run. The id 0 means this thread.
func cpusOf(t *testing.T, id int) (cpus unix.CPUSet) {
	t.Helper()
	if err := unix.SchedGetaffinity(id, &cpus); err != nil {
		t.Fatal(err)
	}
	return cpus
}

// keepOnOneCPU binds this thread to one of its CPUs for good, and reports whether it had others.
func keepOnOneCPU(t *testing.T) (hadOthers bool) {
	t.Helper()
	cpus := cpusOf(t, 0)
	for cpu := 0; cpus.Count() > 1; cpu++ {
		cpus.Clear(cpu)
		hadOthers = true
	}
	if err := unix.SchedSetaffinity(0, &cpus); err != nil {
		t.Fatal(err)
	}
	return hadOthers
}

// A flush needs a worker, which ends when there is nothing more to do, and another one
// comes for the next.
func TestDismissIdleWorkers(t *testing.T) {
	t.Parallel()
	checkThatIdleWorkersEnd(t)
}

func checkThatIdleWorkersEnd(t *testing.T) {
	runtime.LockOSThread()   // The thread is never unlocked, so it ends with the test.
	if len(workers(t)) > 0 { // An earlier test has left these workers, which have all CPUs.
		t.Run("on another thread", checkThatIdleWorkersEnd)
		return
	}
	r, h := newRing(t, Options{})
	hasOtherCPUs := keepOnOneCPU(t)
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
		ids := workers(t)
		if len(ids) == 0 { // Their number is the kernel's choice.
			t.Fatal("no worker after a flush")
		}
		if !hasOtherCPUs {
			t.Skip("with one CPU it cannot be found out whether this kernel is able to end its last idle worker")
		}
		if cpusOf(t, ids[0]) != cpusOf(t, 0) {
			t.Skip("this kernel takes an empty set of CPUs for all, so its last idle worker stays")
		}
		for end := time.Now().Add(time.Minute); len(workers(t)) > 0; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("the worker stays")
			}
		}
	}
}
