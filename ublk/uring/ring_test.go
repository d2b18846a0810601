package uring

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// recorder keeps what it was handed.
type recorder struct {
	kind Kind
	got  []completion
	hook func(c completion)
}

type completion struct {
	t     Token
	res   int32
	flags uint32
}

func (h *recorder) Complete(t Token, res int32, flags uint32) {
	c := completion{t, res, flags}
	h.got = append(h.got, c)
	if h.hook != nil {
		h.hook(c)
	}
}

func (h *recorder) token(op uint8, index uint32) Token { return MakeToken(h.kind, op, 0, index) }

// newRing locks the test's goroutine to its thread and makes a ring with one
// recorder on it. There is no skip: a kernel without io_uring fails the test.
func newRing(t testing.TB, o Options) (*Ring, *recorder) {
	t.Helper()
	runtime.LockOSThread()
	r, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
		runtime.UnlockOSThread()
	})
	h := &recorder{}
	h.kind = r.Attach(h)
	return r, h
}

// await runs the ring until h has n completions.
func await(t testing.TB, r *Ring, h *recorder, n int) []completion {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); len(h.got) < n; {
		if err := r.SubmitAndWait(1, time.Second); err != nil {
			t.Fatal(err)
		}
		r.Dispatch()
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d completions came", len(h.got), n)
		}
	}
	return h.got
}

func TestToken(t *testing.T) {
	tok := MakeToken(0xab, 0xcd, 0x1234, 0xdeadbeef)
	if tok != 0xabcd1234deadbeef {
		t.Errorf("MakeToken = %#x", uint64(tok))
	}
	if tok.Kind() != 0xab || tok.Op() != 0xcd || tok.Gen() != 0x1234 || tok.Index() != 0xdeadbeef {
		t.Errorf("parts: %v", tok)
	}
}

func TestNop(t *testing.T) {
	for _, o := range []Options{{Entries: 8}, {Entries: 8, SQE128: true}, {}} {
		r, h := newRing(t, o)
		for i := range uint32(5) {
			r.SQE().Nop().SetToken(h.token(7, i))
		}
		for i, c := range await(t, r, h, 5) {
			if c.t != h.token(7, uint32(i)) || c.res != 0 {
				t.Errorf("%+v: completion %d: %v = %d", o, i, c.t, c.res)
			}
		}
		if s := r.Stats(); s.SQEs != 5 || s.CQEs != 5 || s.Enters != 1 || s.Dropped != 0 {
			t.Errorf("%+v: stats %+v", o, s)
		}
	}
}

func TestFile(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "f"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fd := int(f.Fd())
	mem := newMem(t, 1<<16, MemOptions{Populate: true})
	out, in := mem.Carve(8192, 4096), mem.Carve(8192, 4096)
	for i := range out {
		out[i] = byte(i * 7)
	}
	step := func(s *SQE, want int32) {
		t.Helper()
		h.got = nil
		s.SetToken(h.token(0, 0))
		if c := await(t, r, h, 1)[0]; c.res != want {
			t.Fatalf("result %d, want %d", c.res, want)
		}
	}
	step(r.SQE().Write(fd, out, 4096, unix.RWF_DSYNC), 8192)
	step(r.SQE().Fsync(fd, true), 0)
	step(r.SQE().Fsync(fd, false), 0)
	step(r.SQE().Read(fd, in, 4096, 0), 8192)
	if !bytes.Equal(in, out) {
		t.Error("read differs from what was written")
	}
	step(r.SQE().Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 4096, 4096), 0)
	step(r.SQE().Read(fd, in, 4096, 0), 8192)
	if !bytes.Equal(in[:4096], make([]byte, 4096)) || !bytes.Equal(in[4096:], out[4096:]) {
		t.Error("punched hole: wrong contents")
	}
	step(r.SQE().Read(-1, in, 0, 0), -int32(unix.EBADF))
}

// TestFullSubmissionQueue fills more SQEs than there are: none may get lost.
func TestFullSubmissionQueue(t *testing.T) {
	const n = 1000
	r, h := newRing(t, Options{Entries: 8, CQEntries: 16})
	seen := make([]bool, n)
	for i := range uint32(n) {
		r.SQE().Nop().SetToken(h.token(0, i))
	}
	for _, c := range await(t, r, h, n) {
		if seen[c.t.Index()] {
			t.Fatalf("%v came twice", c.t)
		}
		seen[c.t.Index()] = true
	}
	if s := r.Stats(); s.SQEs != n || s.CQEs != n {
		t.Errorf("stats %+v", s)
	}
}

// TestOverflow lets a handler make more completions than the queue holds while
// the queue is being read.
func TestOverflow(t *testing.T) {
	const first, more = 16, 20
	r, h := newRing(t, Options{Entries: 4, CQEntries: 8})
	h.hook = func(c completion) {
		if c.t.Op() == 0 {
			for i := range uint32(more) {
				r.SQE().Nop().SetToken(h.token(1, c.t.Index()*more+i))
			}
		}
	}
	for i := range uint32(first) {
		r.SQE().Nop().SetToken(h.token(0, i))
	}
	seen := map[Token]int{}
	for _, c := range await(t, r, h, first+first*more) {
		seen[c.t]++
	}
	if len(seen) != first+first*more {
		t.Errorf("%d different completions of %d", len(seen), first+first*more)
	}
}

// TestBadSQE: with SUBMIT_ALL a bad entry fails alone.
func TestBadSQE(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	r.SQE().Nop().SetToken(h.token(0, 0))
	bad := r.SQE().Nop().SetToken(h.token(0, 1))
	bad.opcode = 255
	r.SQE().Nop().SetToken(h.token(0, 2))
	for _, c := range await(t, r, h, 3) {
		want := int32(0)
		if c.t.Index() == 1 {
			want = -int32(unix.EINVAL)
		}
		if c.res != want {
			t.Errorf("%v = %d, want %d", c.t, c.res, want)
		}
	}
}

func TestWaitTimeout(t *testing.T) {
	r, _ := newRing(t, Options{Entries: 8})
	start := time.Now()
	if err := r.SubmitAndWait(1, 20*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if d := time.Since(start); d < 20*time.Millisecond || d > 5*time.Second {
		t.Errorf("waited %v", d)
	}
	if err := r.SubmitAndWait(1, 0); err != nil {
		t.Error(err)
	}
	if n := r.Dispatch(); n != 0 {
		t.Errorf("%d completions from nowhere", n)
	}
}

// TestInterrupt sends signals to a waiting thread: the wait may end early, the
// completion must still come.
func TestInterrupt(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	var p [2]int
	if err := unix.Pipe2(p[:], unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(p[0])
	defer unix.Close(p[1])
	mem := newMem(t, 4096, MemOptions{})
	pid, tid := unix.Getpid(), unix.Gettid()
	done := make(chan error, 1)
	var waits atomic.Int32 // that ended
	go func() {
		for i := 0; i < 50 || waits.Load() == 0; i++ {
			if err := unix.Tgkill(pid, tid, syscall.SIGURG); err != nil {
				done <- err
				return
			}
			time.Sleep(200 * time.Microsecond)
		}
		_, err := unix.Write(p[1], []byte("x"))
		done <- err
	}()
	r.SQE().Read(p[0], mem.Carve(1, 1), 0, 0).SetToken(h.token(0, 0))
	for len(h.got) == 0 {
		if err := r.SubmitAndWait(1, -1); err != nil {
			t.Fatal(err)
		}
		waits.Add(1)
		r.Dispatch()
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if h.got[0].res != 1 {
		t.Errorf("read = %d", h.got[0].res)
	}
	if r.Stats().Enters < 2 {
		t.Errorf("no signal interrupted the wait")
	}
}

func TestCancelAndPoll(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	var p [2]int
	if err := unix.Pipe2(p[:], unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(p[0])
	defer unix.Close(p[1])
	r.SQE().PollAdd(p[0], unix.POLLIN).SetToken(h.token(1, 0))
	r.SQE().PollAdd(p[0], unix.POLLIN).SetToken(h.token(1, 1))
	r.SQE().Cancel(h.token(1, 0)).SetToken(h.token(2, 0))
	await(t, r, h, 2) // or the second cancel counts the first poll again
	r.SQE().CancelFD(p[0]).SetToken(h.token(2, 1))
	for _, c := range await(t, r, h, 4) {
		want := -int32(unix.ECANCELED)
		if c.t.Op() == 2 {
			want = 1
		}
		if c.res != want {
			t.Errorf("%v = %d, want %d", c.t, c.res, want)
		}
	}
}

func TestTimeoutOp(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	ts := Carve[unix.Timespec](newMem(t, 4096, MemOptions{}))
	ts.Nsec = 1e6
	r.SQE().Timeout(ts, 0).SetToken(h.token(0, 0))
	if c := await(t, r, h, 1)[0]; c.res != -int32(unix.ETIME) {
		t.Errorf("timeout = %d", c.res)
	}
	ts.Sec = 100
	r.SQE().Timeout(ts, 0).SetToken(h.token(0, 1))
	r.SQE().TimeoutRemove(h.token(0, 1)).SetToken(h.token(0, 2))
	for _, c := range await(t, r, h, 3)[1:] {
		if want := map[uint32]int32{1: -int32(unix.ECANCELED), 2: 0}[c.t.Index()]; c.res != want {
			t.Errorf("%v = %d, want %d", c.t, c.res, want)
		}
	}
}

// TestDetach: completions of a detached kind are dropped, and its number is
// reused last.
func TestDetach(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	gone := &recorder{}
	gone.kind = r.Attach(gone)
	r.SQE().Nop().SetToken(gone.token(0, 0))
	r.SQE().Nop() // kind 0
	r.Detach(gone.kind)
	r.SQE().Nop().SetToken(h.token(0, 0))
	await(t, r, h, 1)
	if len(gone.got) != 0 || r.Stats().Dropped != 2 {
		t.Errorf("detached handler got %d, dropped %d", len(gone.got), r.Stats().Dropped)
	}
	for i := range 253 { // all but h's own number and one
		if k := r.Attach(gone); k == gone.kind || k == h.kind || k == 0 {
			t.Fatalf("attach %d gave kind %d", i, k)
		}
	}
	if k := r.Attach(gone); k != gone.kind {
		t.Errorf("the last free kind is %d, want %d", k, gone.kind)
	}
	defer func() {
		if recover() == nil {
			t.Error("a 256th handler was attached")
		}
	}()
	r.Attach(gone)
}

// A ring belongs to the thread that made it.
func TestForeignThread(t *testing.T) {
	r, _ := newRing(t, Options{Entries: 8})
	done := make(chan error)
	go func() {
		r.SQE().Nop()
		done <- r.SubmitAndWait(1, time.Second)
	}()
	if err := <-done; !errors.Is(err, unix.EEXIST) {
		t.Errorf("a foreign thread submitted: %v", err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	if err := r.Close(); err != nil {
		t.Errorf("second close: %v", err)
	}
}

func TestSetupErrors(t *testing.T) {
	if _, err := New(Options{Entries: 1 << 20}); !errors.Is(err, unix.EINVAL) {
		t.Errorf("2^20 entries: %v", err)
	}
	for errno, words := range map[syscall.Errno][]string{
		unix.EPERM:  {"kernel.io_uring_disabled", "CAP_SYS_ADMIN", "kernel.io_uring_group"},
		unix.ENOSYS: {"CONFIG_IO_URING", "seccomp"},
		unix.ENOMEM: {"RLIMIT_MEMLOCK"},
	} {
		err := setupError(Options{Entries: 8}, errno)
		for _, w := range words {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%v: %q does not name %s", errno, err, w)
			}
		}
		if !errors.Is(err, errno) {
			t.Errorf("%v is not %v", err, errno)
		}
	}
}

func TestReserve(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	for i := range uint32(6) {
		r.SQE().Nop().SetToken(h.token(0, i))
	}
	r.Reserve(3)
	if n := r.Pending(); n != 0 {
		t.Errorf("%d entries pending after Reserve", n)
	}
	r.SQE().Nop().Link().SetToken(h.token(0, 6))
	r.SQE().Nop().Link().SetToken(h.token(0, 7))
	r.SQE().Nop().SkipSuccess().SetToken(h.token(0, 9))
	r.SQE().Nop().SetToken(h.token(0, 8))
	await(t, r, h, 9)
}
