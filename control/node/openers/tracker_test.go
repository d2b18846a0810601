package openers

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/ublk"
)

// Inquiries need a ublk disk and an engine, and are tested by the guests' group Open. These tests
// are about what a Tracker knows without them.

// loopTracker returns a Tracker whose disk 0 is a loop device, and the path of that.
func loopTracker(t *testing.T) (*Tracker, string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(file, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("losetup", "--find", "--show", file).CombinedOutput()
	if err != nil {
		t.Skipf("no loop devices here (the guests have real disks): %s", out)
	}
	dev := strings.TrimSpace(string(out))
	tracker := New(nil)
	tracker.path = func(int) string { return dev }
	t.Cleanup(func() {
		if out, err := exec.Command("losetup", "--detach", dev).CombinedOutput(); errors.Join(err, tracker.Close()) != nil {
			t.Errorf("clean up %s: %v %s", dev, err, out)
		}
	})
	tracker.Uses([]int{0})
	if tracker.disks[0].handle == "" {
		t.Skip("fanotify can't watch a device node here (it can in the guests)")
	}
	return tracker, dev
}

// An opener is known by its name and its mode, and forgotten when it has closed the disk.
func TestKnownOpener(t *testing.T) {
	tracker, dev := loopTracker(t)
	f, err := os.OpenFile(dev, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if use := tracker.Uses([]int{0})[0]; use != (ublk.Use{Open: true, Descriptor: true, Writable: true}) {
		t.Errorf("open for writing: %+v", use)
	}
	isUs := func(err error) bool {
		if busy, ok := errors.AsType[*ublk.BusyError](err); ok {
			for _, h := range busy.Holders { // the machine's udev may be among them
				if h.PID == os.Getpid() && strings.HasPrefix(filepath.Base(os.Args[0]), h.Comm) {
					return true
				}
			}
		}
		return false
	}
	if err := tracker.Unused(ended(), 0); !isUs(err) {
		t.Errorf("the opener is not named: %v", err)
	}
	f.Close()
	if err := tracker.Unused(ended(), 0); isUs(err) || tracker.Uses([]int{0})[0].Writable {
		t.Errorf("after the close: %v", err)
	}
}

// That no user is known is no proof: a disk about which the kernel can't be asked counts as open.
func TestUnknownCountsAsOpen(t *testing.T) {
	tracker, _ := loopTracker(t)
	err := tracker.Unused(ended(), 0)
	if busy := (*ublk.BusyError)(nil); !errors.Is(err, ErrNotServed) && !errors.As(err, &busy) { // udev may have it open
		t.Errorf("a disk that nobody serves: %v", err)
	}
}

// ended returns a context with which Unused checks only once.
func ended() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// The next refresh after a mount or an unmount knows of it, although the list of mounts is not read at each refresh.
func TestKnownMount(t *testing.T) {
	tracker, dev := loopTracker(t)
	dir := t.TempDir()
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
	}
	expectMounts := func(writes bool, want ...string) {
		t.Helper()
		for range 2 { // The second refresh uses what the first has read.
			use := tracker.Uses([]int{0})[0]
			if got := tracker.disks[0].mounts; !slices.EqualFunc(got, want, func(h ublk.Holder, dir string) bool { return h.Mount == dir }) {
				t.Errorf("the disk has the mounts %v, want %q", got, want)
			}
			if use.KernelWrites != writes {
				t.Errorf("the disk's use is %+v, and the mount writes: %v", use, writes)
			}
		}
	}
	run("mkfs.ext4", "-q", "-O", "^has_journal", dev)
	expectMounts(false)
	run("mount", "-o", "ro", dev, dir)
	expectMounts(false, dir)
	run("mount", "-o", "remount,rw", dir)
	expectMounts(true, dir)
	run("umount", dir)
	expectMounts(false)
}
