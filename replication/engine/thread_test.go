package engine

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/ublk/uring"
)

// After a panic, nobody can open a backing file while the kernel still has I/O of the dead engine for it.
func TestPanic_FileStaysLocked(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "lower")
	check(os.WriteFile(path, make([]byte, 4096), 0o600))
	f, err := disk.Open(path, false)
	check(err)
	inFlight := duplicate(t, path) // A request in the kernel holds the open file just as this descriptor does.
	e, err := Start(Config{Name: "r", Core: replication.New(replication.Config{Name: "r", Depth: 8}), Unlocked: true})
	check(err)
	check(e.AttachDisk(t.Context(), 0, func(r *uring.Ring, ev DiskEvents) (Disk, error) {
		return disk.New(r, ev, f, f, disk.Options{})
	}))
	_ = e.runOnThread(t.Context(), func() error { // The error says that the engine has died.
		e.vols[0].disk.Write(0, 0, e.zeros[:4096], false)
		panic("a fault of the engine")
	})
	<-e.Dead()
	check(f.Close())
	_, err = disk.Open(path, false)
	check(unix.Close(inFlight))
	if !errors.Is(err, unix.EBUSY) {
		t.Fatalf("open with I/O in flight: %v, want EBUSY", err)
	}
	f, err = disk.Open(path, false)
	check(err)
	check(f.Close())
}

// duplicate returns a copy of the descriptor by which this process has path open.
func duplicate(t *testing.T, path string) int {
	t.Helper()
	want, _ := os.Stat(path)
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if got, err := os.Stat(link); err == nil && os.SameFile(got, want) {
			fd, _ := strconv.Atoi(filepath.Base(link))
			if fd, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err == nil {
				return fd
			}
		}
	}
	t.Fatalf("no descriptor of %s could be copied", path)
	return -1
}
