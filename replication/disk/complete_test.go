package disk

import (
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A kernel that cannot start a worker thread for io_uring cancels the requests that wait for one. That
// says nothing about the disk, so they are tried again. Here the thread's user may have no more
// processes for a while; a pending signal at the wrong moments has the same effect. A thread keeps its
// workers for some seconds, so this has to stay the first test of the package.
func TestNoWorkerThread(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("changing the thread's user needs root")
	}
	f := newFile(t, t.TempDir(), 1<<20)
	b := newBench(t, f, f, Options{})
	allow := forbidThreads(t)
	defer allow()
	b.dev.submit(b.dev.start(1, f, opFlush, 0, 0)) // A flush always needs a worker.
	// Kernels before 6.11 don't cancel the request, but keep it until there is a worker.
	for end := time.Now().Add(time.Second); b.dev.InFlight() > 0 && b.dev.Stats().Retries == 0 && time.Now().Before(end); {
		if err := b.ring.SubmitAndWait(1, 10*time.Millisecond); err != nil {
			t.Fatal(err)
		}
		b.ring.Dispatch()
	}
	allow()
	t.Logf("the flush was tried again %d times", b.dev.Stats().Retries)
	b.ok()
}

// forbidThreads keeps the calling thread, which must be locked, from starting others until allow is called.
func forbidThreads(t *testing.T) (allow func()) {
	t.Helper()
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NPROC, &limit); err != nil {
		t.Fatal(err)
	}
	set := func(uid, processes uint64) {
		// The raw call changes this thread alone. The limit does not bind the others, which stay root's.
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, uintptr(uid), uintptr(uid), 0); errno != 0 {
			t.Fatal(errno)
		}
		if err := unix.Setrlimit(unix.RLIMIT_NPROC, &unix.Rlimit{Cur: processes, Max: limit.Max}); err != nil {
			t.Fatal(err)
		}
	}
	const nobody = 65534
	set(nobody, 0)
	return func() { set(0, limit.Cur) }
}
