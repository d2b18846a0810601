package ublk_test

import (
	"context"
	"errors"
	"os"
	"runtime"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/ublktest"
	"github.com/urbd/urbd/ublk/uring"
)

// add makes a device without a server.
func add(t *testing.T, c *ublk.Controller, o ublk.AddOptions) uapi.DevInfo {
	t.Helper()
	info, err := c.Add(deadline(t), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { remove(t, c, int(info.DevID)) })
	return info
}

var bare = ublk.AddOptions{ID: ublk.AnyID, Queues: 1, Depth: 4, MaxIOBytes: 64 << 10}

func want(t *testing.T, what string, err, errno error) {
	t.Helper()
	if !errors.Is(err, errno) {
		t.Errorf("%s: %v, want %v", what, err, errno)
	}
}

// TestGuestAbuseControl asks for what the driver refuses.
func TestGuestAbuseControl(t *testing.T) {
	c := controller(t)
	ctx := deadline(t)
	o := bare
	o.Depth = 4097
	_, err := c.Add(ctx, o)
	want(t, "depth 4097", err, unix.EINVAL)
	o = bare
	o.Flags = uapi.FUserRecoveryReissue
	if _, err = c.Add(ctx, o); err == nil {
		t.Error("REISSUE alone was granted")
	}
	o = bare
	o.Flags = uapi.FUserRecoveryFailIO | uapi.FUserRecovery
	if f, _ := c.Features(ctx); !f.Has(uapi.FUserRecoveryFailIO) {
		_, err = c.Add(ctx, o)
		want(t, "a feature that the driver lacks", err, ublk.ErrUnsupported)
	}

	info := add(t, c, bare)
	id := int(info.DevID)
	o = bare
	o.ID = id
	_, err = c.Add(ctx, o)
	want(t, "an id twice", err, unix.EEXIST)
	want(t, "start with pid 0", c.Start(ctx, id, 0), unix.EINVAL)
	want(t, "recovery without the flag", c.StartRecovery(ctx, id), unix.EINVAL)
	want(t, "no such device", c.Stop(ctx, id+1), unix.ENODEV)
	if err := c.Stop(ctx, id); err != nil {
		t.Errorf("stop of what never started: %v", err)
	}
	p, err := ublk.Limits{}.Params(8, info.MaxIOBufBytes)
	if err != nil {
		t.Fatal(err)
	}
	bad := p
	bad.Basic.LogicalBSShift = 13
	want(t, "logical blocks of 8 KiB", c.SetParams(ctx, id, bad), unix.EINVAL)
	bad = p
	bad.Types |= uapi.ParamTypeDiscard
	want(t, "discard without granularity", c.SetParams(ctx, id, bad), unix.EINVAL)
}

// TestGuestStartTimeout: nobody fetches, so START waits until its context ends.
func TestGuestStartTimeout(t *testing.T) {
	c := controller(t)
	info := add(t, c, bare)
	p, err := ublk.Limits{}.Params(8, info.MaxIOBufBytes)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.SetParams(deadline(t), int(info.DevID), p); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	want(t, "start without a server", c.Start(ctx, int(info.DevID), os.Getpid()), context.DeadlineExceeded)
	if _, err := c.Info(deadline(t), int(info.DevID)); err != nil {
		t.Errorf("the control ring after a cancelled command: %v", err)
	}
}

// raw sends I/O commands by hand.
type raw struct {
	t    *testing.T
	ring *uring.Ring
	kind uring.Kind
	fd   int
	res  map[uint32]int32
}

func (r *raw) Complete(t uring.Token, res int32, _ uint32) { r.res[t.Index()] = res }

// send prepares a command under a number of its own.
func (r *raw) send(n uint32, op uapi.CmdOp, c uapi.IOCmd) {
	s := r.ring.SQE().URingCmd(r.fd, uint32(op)).SetToken(uring.MakeToken(r.kind, 0, 0, n))
	*(*uapi.IOCmd)(s.Cmd()) = c
}

// result waits for a command's end.
func (r *raw) result(n uint32) int32 {
	r.t.Helper()
	for end := time.Now().Add(timeout); ; {
		if res, ok := r.res[n]; ok {
			return res
		}
		if err := r.ring.SubmitAndWait(1, time.Second); err != nil {
			r.t.Fatal(err)
		}
		r.ring.Dispatch()
		if time.Now().After(end) {
			r.t.Fatalf("command %d does not end", n)
		}
	}
}

// TestGuestAbuseIO sends I/O commands and maps that the driver refuses.
func TestGuestAbuseIO(t *testing.T) {
	runtime.LockOSThread() // the ring's thread; it dies with the test
	c := controller(t)
	ctx := deadline(t)
	info := add(t, c, bare)
	id := int(info.DevID)
	fd, err := ublk.OpenChar(ctx, id)
	if err != nil {
		t.Fatal(err)
	}
	_, err = unix.Open(ublk.CharPath(id), unix.O_RDWR|unix.O_CLOEXEC, 0)
	want(t, "second open", err, unix.EBUSY)
	_, err = unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	want(t, "writable map", err, unix.EPERM)
	_, err = unix.Mmap(fd, 0, 8192, unix.PROT_READ, unix.MAP_SHARED)
	want(t, "map of a wrong length", err, unix.EINVAL)
	_, err = unix.Mmap(fd, int64(uapi.QueueMapStride(4096))*4096, 4096, unix.PROT_READ, unix.MAP_SHARED)
	want(t, "map beyond the last queue", err, unix.EINVAL)

	ring, err := uring.New(uring.Options{Entries: 16})
	if err != nil {
		t.Fatal(err)
	}
	mem, err := uring.NewMem(64<<10, uring.MemOptions{})
	if err != nil {
		t.Fatal(err)
	}
	r := &raw{t: t, ring: ring, fd: fd, res: map[uint32]int32{}}
	r.kind = ring.Attach(r)
	addr := uint64(uintptr(unsafe.Pointer(&mem.Bytes()[0])))
	const fetch, commit = uapi.IOFetchReq, uapi.IOCommitAndFetchReq
	for i, tt := range []struct {
		what string
		op   uapi.CmdOp
		cmd  uapi.IOCmd
		want unix.Errno
	}{
		{"fetch without a buffer", fetch, uapi.IOCmd{Tag: 0}, unix.EINVAL},
		{"fetch of a wrong queue", fetch, uapi.IOCmd{QID: 1, Addr: addr}, unix.EINVAL},
		{"fetch of a wrong tag", fetch, uapi.IOCmd{Tag: 4, Addr: addr}, unix.EINVAL},
		{"commit before fetch", commit, uapi.IOCmd{Tag: 0, Addr: addr}, unix.EINVAL},
		{"unknown command", uapi.CmdOp(0xc010752f), uapi.IOCmd{Addr: addr}, unix.EINVAL},
	} {
		r.send(uint32(i), tt.op, tt.cmd)
		if res := r.result(uint32(i)); res != -int32(tt.want) {
			t.Logf("%s: %d, want %v", tt.what, res, tt.want)
			if res >= 0 {
				t.Errorf("%s was taken", tt.what)
			}
		}
	}
	for tag := range bare.Depth { // all, or the driver warns about a queue without a daemon
		r.send(100+uint32(tag), fetch, uapi.IOCmd{Tag: tag, Addr: addr + uint64(tag)*4096})
	}
	r.send(20, fetch, uapi.IOCmd{Tag: 1, Addr: addr})
	if res := r.result(20); res != -int32(unix.EBUSY) {
		t.Errorf("fetch twice: %d", res)
	}
	r.send(21, commit, uapi.IOCmd{Tag: 1, Addr: addr})
	if res := r.result(21); res != -int32(unix.EBUSY) && res != -int32(unix.EINVAL) {
		t.Errorf("commit while armed: %d", res)
	}
	if n := len(r.res); n != 7 {
		t.Errorf("%d commands ended, the fetches should not have", n)
	}
	// Leave with tags armed: ring, then descriptor; the device goes with the last
	// reference.
	for _, f := range []func() error{ring.Close, mem.Close, func() error { return unix.Close(fd) }} {
		if err := f(); err != nil {
			t.Error(err)
		}
	}
}

// TestGuestAbuseLive asks a live device for what only a stopped one gives.
func TestGuestAbuseLive(t *testing.T) {
	c := controller(t)
	ctx := deadline(t)
	o := options(ublktest.Null{}, mib)
	s := start(t, c, o)
	defer stop(t, s)
	want(t, "start twice", c.Start(ctx, s.ID(), os.Getpid()), unix.EEXIST)
	p, err := c.GetParams(ctx, s.ID())
	if err != nil {
		t.Fatal(err)
	}
	want(t, "params of a live device", c.SetParams(ctx, s.ID(), p), unix.EACCES)
	short, cancel := context.WithTimeout(ctx, 2*time.Second) // enough for a first try wherever this runs
	defer cancel()
	want(t, "recovery of a live device", c.StartRecovery(short, s.ID()), unix.EBUSY)
	if err := c.UpdateSize(ctx, s.ID(), 4096); err != nil && !errors.Is(err, ublk.ErrUnsupported) {
		t.Errorf("update size: %v", err)
	}
}
