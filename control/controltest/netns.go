package controltest

import (
	"context"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/netlink"
)

// Isolate moves the calling goroutine into a network namespace of its own for the
// rest of the test: no daemon is there. It skips if that needs more privilege than
// there is.
func Isolate(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("a network namespace needs root")
	}
	// Otherwise a tool would go on to the daemon of this machine. t.Setenv would forbid parallel tests.
	if err := os.Setenv(netlink.RunDirVariable, "none"); err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // not unlocked: the thread dies with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatalf("unshare: %v", err)
	}
}

// Serve isolates the test and starts a Control for f in its namespace, so that
// tools which the test calls or starts find the daemon at its one port.
func Serve(t testing.TB, f *Fake) {
	t.Helper()
	Isolate(t)
	c := control.New(f, func(err error) { t.Error(err) })
	if err := c.Listen(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- c.Serve(ctx) }()
	t.Cleanup(func() {
		cancel()
		<-done
	})
}
