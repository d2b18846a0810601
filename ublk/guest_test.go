package ublk_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/ublktest"
)

// The tests named Guest need the ublk driver and root: run them by
//
//	go test -c -o DIR/ublk.test ./ublk
//	URBD_GUEST=1 go run ./scripts/test/guest -share DIR -- DIR/ublk.test -test.run Guest -test.v
//
// With URBD_GUEST=1 a missing driver is a failure.

const mib = 1 << 20

// timeout bounds everything a guest test waits for; the guest is emulated.
const timeout = 2 * time.Minute

func deadline(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// controller returns one, or skips saying what the machine lacks.
func controller(t *testing.T) *ublk.Controller {
	t.Helper()
	must := os.Getenv("URBD_GUEST") == "1"
	if must {
		if err := ublk.LoadDriver(deadline(t)); err != nil {
			t.Fatal(err)
		}
	}
	c, err := ublk.NewController()
	if err != nil {
		if must {
			t.Fatal(err)
		}
		t.Skipf("this machine lacks ublk: %v", err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// options of a small disk.
func options(target ublktest.Target, size int) ublktest.Options {
	return ublktest.Options{
		Add: ublk.AddOptions{
			ID: ublk.AnyID, Queues: 1, Depth: 128, MaxIOBytes: 128 << 10,
			Flags: uapi.FUserRecovery | uapi.FUserRecoveryReissue, Tag: 0xfeedface00000001,
		},
		Limits:  ublk.Limits{LogicalBlock: 512, PhysicalBlock: 4096, MaxDiscard: 1 << 30, MaxWriteZeroes: 1 << 30, VolatileCache: true},
		Sectors: uint64(size) >> 9,
		Target:  target,
	}
}

func start(t *testing.T, c *ublk.Controller, o ublktest.Options) *ublktest.Server {
	t.Helper()
	s, err := ublktest.Start(deadline(t), c, o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func stop(t *testing.T, s *ublktest.Server) {
	t.Helper()
	if err := s.Stop(deadline(t)); err != nil {
		t.Fatal(err)
	}
}

// run runs a program of this machine.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(deadline(t), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// fio runs one job on the disk.
func fio(t *testing.T, path string, args ...string) string {
	t.Helper()
	return run(t, "fio", append([]string{"--name=job", "--filename=" + path, "--direct=1", "--ioengine=io_uring"}, args...)...)
}

// verify writes random sizes at random places and reads them back.
func verify(t *testing.T, path string, more ...string) {
	t.Helper()
	fio(t, path, append([]string{
		"--rw=randwrite", "--bsrange=4k-512k", "--iodepth=32", "--size=12m", "--verify=crc32c", "--verify_fatal=1", "--do_verify=1",
	}, more...)...)
}

func TestGuestFeatures(t *testing.T) {
	c := controller(t)
	f, err := c.Features(deadline(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%#x: %v", f.Mask, f)
	if !f.Has(uapi.FUserRecovery | uapi.FUserRecoveryReissue | uapi.FCmdIoctlEncode) {
		t.Error("a feature that urbd needs is missing")
	}
	if !f.Has(uapi.FUpdateSize) {
		if err := c.UpdateSize(deadline(t), 0, 4096); !errors.Is(err, ublk.ErrUnsupported) {
			t.Errorf("UpdateSize without the feature: %v", err)
		}
	}
}

func TestGuestLife(t *testing.T) {
	c := controller(t)
	s := start(t, c, options(ublktest.Null{}, 64*mib))
	info, err := c.Info(deadline(t), s.ID())
	if err != nil || info.State != uapi.DevLive || int(info.SrvPID) != os.Getpid() || info.SrvFlags != 0xfeedface00000001 {
		t.Errorf("info %+v, %v", info, err)
	}
	p, err := c.GetParams(deadline(t), s.ID())
	if err != nil || p.Basic.DevSectors != 64*mib/512 {
		t.Errorf("params %+v, %v", p, err)
	}
	major, minor, err := ublk.KernelNumbers(s.ID())
	if err != nil || major != p.Devt.DiskMajor || minor != p.Devt.DiskMinor {
		t.Errorf("sysfs says %d:%d, %v; GET_PARAMS %+v", major, minor, err, p.Devt)
	}
	for name, want := range map[string]string{
		"logical_block_size": "512", "physical_block_size": "4096", "max_sectors_kb": "128",
		"write_cache": "write back", "discard_max_bytes": "1073741824",
	} {
		got, err := os.ReadFile(fmt.Sprintf("/sys/block/ublkb%d/queue/%s", s.ID(), name))
		if strings.TrimSpace(string(got)) != want {
			t.Errorf("%s of the disk is %q, %v; want %s", name, got, err, want)
		}
	}
	if ids, err := ublk.List(); err != nil || len(ids) != 1 || ids[0] != s.ID() {
		t.Errorf("list %v, %v", ids, err)
	}
	fio(t, s.Path(), "--rw=randrw", "--bs=4k", "--iodepth=32", "--size=8m")
	stop(t, s)
	if _, err := os.Stat(s.Path()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s after stop: %v", s.Path(), err)
	}
	if _, err := c.Info(deadline(t), s.ID()); !errors.Is(err, unix.ENODEV) {
		t.Errorf("info after delete: %v", err)
	}
}

func TestGuestVerifyRAM(t *testing.T) {
	c := controller(t)
	for _, tt := range []struct {
		name   string
		queues uint16
	}{{"one queue", 1}, {"two queues", 2}} {
		t.Run(tt.name, func(t *testing.T) {
			o := options(&ublktest.RAM{Data: make([]byte, 64*mib)}, 64*mib)
			o.Add.Queues = tt.queues
			s := start(t, c, o)
			defer stop(t, s)
			if s.Info.NrHWQueues != tt.queues {
				t.Errorf("%d queues granted", s.Info.NrHWQueues)
			}
			verify(t, s.Path())
			verify(t, s.Path(), "--numjobs=2", "--offset_increment=32m", "--iodepth=8")
			n := s.Counts()
			t.Logf("%d reads, %d writes, %d enters", n.Ops[uapi.OpRead], n.Ops[uapi.OpWrite], n.Enters)
		})
	}
}

func TestGuestVerifyFile(t *testing.T) {
	c := controller(t)
	path := backing(t, 64*mib)
	s := start(t, c, options(&ublktest.File{Path: path}, 64*mib))
	defer stop(t, s)
	verify(t, s.Path(), "--fsync=32")
	run(t, "mkfs.ext4", "-q", s.Path())
	run(t, "fsck.ext4", "-fn", s.Path())
}

// backing makes a file for a target.
func backing(t *testing.T, size int64) string {
	t.Helper()
	f, err := os.CreateTemp("", "ublk")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Remove(f.Name()) })
	if err := errors.Join(f.Truncate(size), f.Close()); err != nil {
		t.Fatal(err)
	}
	return f.Name()
}

// TestGuestFlush counts what arrives of fsync and O_DSYNC.
func TestGuestFlush(t *testing.T) {
	const n = 50
	c := controller(t)
	for _, cached := range []bool{true, false} {
		t.Run(fmt.Sprintf("volatile cache %v", cached), func(t *testing.T) {
			o := options(&ublktest.RAM{Data: make([]byte, 8*mib)}, 8*mib)
			o.Limits.VolatileCache = cached
			s := start(t, c, o)
			defer stop(t, s)
			writes(t, s.Path(), 0, n, true)
			synced := s.Counts()
			writes(t, s.Path(), unix.O_DSYNC, n, false)
			dsync := s.Counts()
			t.Logf("fsync: %d W %d F; O_DSYNC: %d W %d F %d FUA", synced.Ops[uapi.OpWrite], synced.Ops[uapi.OpFlush],
				dsync.Ops[uapi.OpWrite]-synced.Ops[uapi.OpWrite], dsync.Ops[uapi.OpFlush]-synced.Ops[uapi.OpFlush], dsync.FUA-synced.FUA)
			flushes, fua := uint64(n), uint64(n)
			if !cached {
				flushes, fua = 0, 0
			}
			if got := synced.Ops[uapi.OpFlush]; got != flushes {
				t.Errorf("fsync: %d flushes, want %d", got, flushes)
			}
			if got := dsync.FUA; got != fua {
				t.Errorf("O_DSYNC: %d FUA writes, want %d", got, fua)
			}
		})
	}
}

// writes writes n blocks, each followed by fsync if asked.
func writes(t *testing.T, path string, flags, n int, fsync bool) {
	t.Helper()
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC|flags, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	buf := aligned(t, 4096)
	for i := range n {
		if _, err := unix.Pwrite(fd, buf, int64(i)*4096); err != nil {
			t.Fatal(err)
		}
		if fsync {
			if err := unix.Fsync(fd); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// aligned is memory for O_DIRECT.
func aligned(t *testing.T, n int) []byte {
	t.Helper()
	b, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Munmap(b) })
	return b
}

func TestGuestDiscard(t *testing.T) {
	c := controller(t)
	for name, target := range map[string]func(t *testing.T) ublktest.Target{
		"ram":  func(*testing.T) ublktest.Target { return &ublktest.RAM{Data: make([]byte, 16*mib)} },
		"file": func(t *testing.T) ublktest.Target { return &ublktest.File{Path: backing(t, 16*mib)} },
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t, c, options(target(t), 16*mib))
			defer stop(t, s)
			run(t, "dd", "if=/dev/urandom", "of="+s.Path(), "bs=1M", "count=16", "oflag=direct")
			run(t, "blkdiscard", "-o", "1M", "-l", "4M", s.Path())
			run(t, "blkdiscard", "-z", "-o", "6M", "-l", "1M", s.Path())
			run(t, "fallocate", "-z", "-o", "8M", "-l", "1M", s.Path())
			n := s.Counts()
			if n.Ops[uapi.OpDiscard] == 0 || n.Ops[uapi.OpWriteZeroes] < 2 {
				t.Errorf("%d discards, %d write-zeroes", n.Ops[uapi.OpDiscard], n.Ops[uapi.OpWriteZeroes])
			}
			b, err := os.ReadFile(s.Path())
			if err != nil {
				t.Fatal(err)
			}
			for at := range 16 {
				zero := bytes.Equal(b[at*mib:][:mib], make([]byte, mib))
				if want := at >= 1 && at < 5 || at == 6 || at == 8; zero != want {
					t.Errorf("MiB %d: zero %v, want %v", at, zero, want)
				}
			}
		})
	}
}

// TestGuestGiveBack: locked-on-fault memory gets on with the driver's page
// pinning, and comes back.
func TestGuestGiveBack(t *testing.T) {
	c := controller(t)
	s := start(t, c, options(&ublktest.RAM{Data: make([]byte, 64*mib)}, 64*mib))
	defer stop(t, s)
	s.GiveBack()
	const reserve = 16 * 128 << 10
	if n := s.Resident(); n != reserve {
		t.Errorf("idle: %d KiB resident, want %d", n>>10, reserve>>10)
	}
	for range 3 {
		verify(t, s.Path(), "--iodepth=128", "--bsrange=128k-128k")
		s.GiveBack()
		t.Logf("gave back %d KiB so far, %d KiB resident", s.Counts().Freed>>10, s.Resident()>>10)
		if n := s.Resident(); n != reserve {
			t.Errorf("idle again: %d KiB resident, want %d", n>>10, reserve>>10)
		}
	}
	if s.Counts().Freed == 0 {
		t.Error("nothing was given back")
	}
}
