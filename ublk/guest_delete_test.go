package ublk_test

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/ublktest"
)

// A disk that stays open is deleted without DEL_DEV_ASYNC, more often than the controller has workers or slots. The
// controller goes on answering, and the id is free after the close.
func TestGuestDeleteAsOnLinux68(t *testing.T) {
	c, ctx := controller(t), deadline(t)
	o := options(ublktest.Null{}, mib)
	s := start(t, c, o)
	user, err := os.Open(s.Path())
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	if err := errors.Join(c.Stop(ctx, s.ID()), s.Wait(ctx)); err != nil {
		t.Fatal(err)
	}
	o.Add.ID = s.ID()
	for range 40 {
		if err := ublk.DeleteWithoutWaiting(ctx, ublk.Linux68{Controller: c}, s.ID()); err != nil {
			t.Fatal(err)
		}
		if ids, err := ublk.List(); err != nil || slices.Contains(ids, s.ID()) {
			t.Fatalf("the driver has the devices %v: %v", ids, err)
		}
		if _, err := c.Add(ctx, o.Add); !errors.Is(err, unix.EEXIST) {
			t.Fatalf("ADD_DEV while the old disk is open: %v", err)
		}
	}
	if err := user.Close(); err != nil {
		t.Fatal(err)
	}
	for _, err := c.Info(ctx, s.ID()); !errors.Is(err, unix.ENODEV); _, err = c.Info(ctx, s.ID()) {
		if ctx.Err() != nil {
			t.Fatalf("the id is still taken after the close: %v", err)
		}
		time.Sleep(10 * time.Millisecond) // The driver has no event for it.
	}
	stop(t, start(t, c, o))
}
