package ublk

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uapi"
)

// over makes a controller that sends its commands to the file at path.
// /dev/null takes any of them and answers 0; a regular file takes none.
func over(t *testing.T, path string) *Controller {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	c, err := newController(f)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// TestControllerCrowd sends more commands at once than there are slots.
func TestControllerCrowd(t *testing.T) {
	c := over(t, os.DevNull)
	var wg sync.WaitGroup
	for id := range 4 * slots {
		wg.Go(func() {
			for range 20 {
				if err := c.Stop(t.Context(), id); err != nil {
					t.Error(err)
				}
				if info, err := c.Info(t.Context(), id); err != nil || info != (uapi.DevInfo{}) {
					t.Errorf("info %+v, %v", info, err)
				}
			}
		})
	}
	wg.Wait()
}

func TestControllerRefusal(t *testing.T) {
	c := over(t, filepath.Join(t.TempDir(), "f"))
	err := c.Delete(t.Context(), 7)
	var ce *CommandError
	if !errors.As(err, &ce) || !errors.Is(err, unix.EOPNOTSUPP) || !errors.Is(err, ErrUnsupported) || errors.Is(err, ErrPermission) || !strings.Contains(err.Error(), "DEL_DEV of device 7") {
		t.Errorf("delete: %v", err)
	}
	if _, err := c.Features(t.Context()); !errors.Is(err, ErrUnsupported) || !strings.Contains(err.Error(), "6.5") {
		t.Errorf("features of a driver without GET_FEATURES: %v", err)
	}
	if _, err := c.Add(t.Context(), AddOptions{}); !errors.Is(err, ErrUnsupported) {
		t.Errorf("add: %v", err)
	}
}

func TestControllerClosed(t *testing.T) {
	c := over(t, os.DevNull)
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if err := c.Stop(t.Context(), 0); !errors.Is(err, ErrClosed) {
		t.Errorf("stop: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Errorf("second close: %v", err)
	}
}

func TestControllerContext(t *testing.T) {
	c := over(t, os.DevNull)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	began := time.Now()
	if err := c.Stop(ctx, 0); err != nil && !errors.Is(err, context.Canceled) {
		t.Errorf("stop with an ended context: %v", err)
	}
	if time.Since(began) > cancelGrace {
		t.Error("it waited")
	}
}

func TestNoDriver(t *testing.T) {
	c, err := NewController()
	if _, missing := os.Stat(controlPath); missing != nil {
		if !errors.Is(err, ErrNoDriver) || !strings.Contains(err.Error(), "modprobe ublk_drv") || !strings.Contains(err.Error(), "CONFIG_BLK_DEV_UBLK") {
			t.Errorf("without the driver: %v", err)
		}
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if f, err := c.Features(t.Context()); err != nil || !f.Has(uapi.FCmdIoctlEncode) || f.Has(1<<63) {
		t.Errorf("features %v, %v", f, err)
	}
}

func TestRecoveryFlags(t *testing.T) {
	const r, i, f = uapi.FUserRecovery, uapi.FUserRecoveryReissue, uapi.FUserRecoveryFailIO
	for flags, legal := range map[uint64]bool{0: true, r: true, r | i: true, r | f: true, i: false, f: false, i | f: false, r | i | f: false} {
		if err := checkRecoveryFlags(flags | uapi.FNoAutoPartScan); (err == nil) != legal {
			t.Errorf("%s: %v", FlagNames(flags), err)
		}
	}
}

func TestFlagNames(t *testing.T) {
	for flags, want := range map[uint64]string{
		0:                        "",
		uapi.FUserRecovery:       "USER_RECOVERY (kernel 6.1)",
		uapi.FUpdateSize | 1<<40: "UPDATE_SIZE (kernel 6.16), bit 40",
		uapi.FNoAutoPartScan:     "NO_AUTO_PART_SCAN (kernel 7.0)",
		1<<12 | 1<<15:            "QUIESCE (kernel 6.16), BATCH_IO (kernel 7.0)",
	} {
		if got := FlagNames(flags); got != want {
			t.Errorf("%#x: %q, want %q", flags, got, want)
		}
	}
	if err := (Features{Mask: 0x1fe}).Need(uapi.FUpdateSize | uapi.FUserRecovery); !errors.Is(err, ErrUnsupported) || strings.Contains(err.Error(), "USER_RECOVERY") {
		t.Errorf("need: %v", err)
	}
}

func TestCommandError(t *testing.T) {
	for _, tt := range []struct {
		err  CommandError
		want string
	}{
		{CommandError{uapi.CmdGetFeatures, uapi.AnyDev, unix.EPERM}, "ublk: GET_FEATURES: operation not permitted (ublk needs CAP_SYS_ADMIN: run as root)"},
		{CommandError{uapi.CmdStartUserRecovery, 3, unix.EBUSY}, "ublk: START_USER_RECOVERY of device 3: device or resource busy (its server still holds it)"},
		{CommandError{uapi.CmdStopDev, 1, unix.ENODEV}, "ublk: STOP_DEV of device 1: no such device"},
	} {
		if got := tt.err.Error(); got != tt.want {
			t.Errorf("%q, want %q", got, tt.want)
		}
	}
}
