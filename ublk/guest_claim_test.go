package ublk_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/ublktest"
)

// claimEnv makes the test binary a claim helper.
const claimEnv = "URBD_UBLK_CLAIM"

func claimDisk(t *testing.T, path string) (*ublk.Claim, error) {
	helper := exec.Command("/proc/self/exe")
	helper.Env = append(os.Environ(), claimEnv+"="+path)
	helper.Stderr = os.Stderr
	return ublk.ClaimDisk(deadline(t), path, helper)
}

// busy wants a refusal that names who and how.
func busy(t *testing.T, path, comm, how string, pid int) {
	t.Helper()
	c, err := claimDisk(t, path)
	if err == nil {
		t.Errorf("claimed while %s has it", comm)
		_ = c.Release()
		return
	}
	var b *ublk.BusyError
	if !errors.As(err, &b) || !errors.Is(err, unix.EBUSY) {
		t.Errorf("%s: %v", comm, err)
		return
	}
	for _, h := range b.Holders {
		if h.Comm == comm && strings.HasPrefix(h.How, how) && (pid == 0 || h.PID == pid) {
			if pid != 0 && time.Since(h.Since) > timeout {
				t.Errorf("%v: since %v", h, h.Since)
			}
			return
		}
	}
	t.Errorf("want %s (pid %d) %s, got: %v", comm, pid, how, err)
}

func TestGuestClaim(t *testing.T) {
	c := controller(t)
	s := start(t, c, options(&ublktest.RAM{Data: make([]byte, 32*mib)}, 32*mib))
	path := s.Path()

	t.Run("open", func(t *testing.T) {
		sleep := exec.Command("sleep", "1000")
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		sleep.Stdin = f
		if err := sleep.Start(); err != nil {
			t.Fatal(err)
		}
		f.Close()
		busy(t, path, "sleep", "open", sleep.Process.Pid)
		_ = sleep.Process.Kill()
		_ = sleep.Wait()
	})
	t.Run("mounted", func(t *testing.T) {
		run(t, "mkfs.ext4", "-q", path)
		dir := filepath.Join(t.TempDir(), "with space")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		run(t, "mount", path, dir)
		_, err := claimDisk(t, path)
		var b *ublk.BusyError
		if !errors.As(err, &b) || len(b.Holders) != 1 || b.Holders[0].How != "mounted on "+dir {
			t.Errorf("mounted: %v", err)
		}
		run(t, "umount", dir)
	})
	t.Run("swap", func(t *testing.T) {
		run(t, "mkswap", path)
		run(t, "swapon", path)
		busy(t, path, "swap", "swap", 0)
		run(t, "swapoff", path)
	})
	t.Run("device mapper", func(t *testing.T) {
		_ = exec.Command("modprobe", "dm_mod").Run() // or built in
		run(t, "dmsetup", "create", "over", "--noudevsync", "--table", "0 65536 linear "+path+" 0")
		busy(t, path, "dm-0", "the mapping ", 0)
		run(t, "dmsetup", "remove", "--noudevsync", "over")
	})

	claim, err := claimDisk(t, path)
	if err != nil {
		t.Fatal(err)
	}
	if fd, err := unix.Open(path, unix.O_RDONLY|unix.O_EXCL, 0); err != unix.EBUSY {
		t.Errorf("exclusive open beside the claim: %d, %v", fd, err)
	}
	if err := c.Stop(deadline(t), s.ID()); err != nil {
		t.Fatal(err)
	}
	short, cancel := context.WithTimeout(deadline(t), 200*time.Millisecond)
	defer cancel()
	want(t, "delete while the dead disk is open", c.Delete(short, s.ID()), context.DeadlineExceeded)
	if err := claim.Release(); err != nil {
		t.Error(err)
	}
	if err := s.Wait(deadline(t)); err != nil {
		t.Error(err)
	}
	remove(t, c, s.ID())
	if _, err := claimDisk(t, path); err == nil {
		t.Error("claimed a disk that is gone")
	}
}
