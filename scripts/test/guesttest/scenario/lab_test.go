package scenario

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// These tests check the lab itself, without urbd. The other scenarios depend on it.

func TestLab_CutAndHeal(t *testing.T) {
	l := lab.New(t, lab.Options{Disks: -1})
	a, b := l.Pair()
	ping := func() error { _, err := a.Try("busybox", "ping", "-c", "1", "-W", "1", b.Addr); return err }
	silent := func() error {
		if ping() == nil {
			return os.ErrExist
		}
		return nil
	}
	lab.Eventually(t, 30*time.Second, "first ping", ping)
	b.Cut()
	lab.Eventually(t, 30*time.Second, "silence after the cut", silent)
	b.Reconnect()
	lab.Eventually(t, 30*time.Second, "ping after reconnecting", ping)
	a.Unplug()
	lab.Eventually(t, 30*time.Second, "silence without the cable", silent)
	a.Plug()
	lab.Eventually(t, 30*time.Second, "ping with the cable", ping)
	a.Degrade(lab.Netem{Delay: 20 * time.Millisecond})
	lab.Eventually(t, 30*time.Second, "ping over a slow line", ping)
}

func TestLab_FileSystem(t *testing.T) {
	l := lab.New(t, lab.Options{Kind: lab.RAM, Modules: []string{"ext4"}})
	a, b := l.Pair()
	tree, err := filepath.Abs(repo + "/scripts")
	if err != nil {
		t.Fatal(err)
	}
	a.Shell("mkfs.ext4 -q " + a.Disk(0).Path + "; mkdir -p /mnt; mount " + a.Disk(0).Path +
		" /mnt; cp -r " + tree + " /mnt/tree; umount /mnt")
	a.Run("dd", "if="+a.Disk(0).Path, "of="+b.Disk(0).Path, "bs=1M", "oflag=direct", "status=none")
	lab.SameData(t, a.Disk(0), b.Disk(0), 64<<20)
	b.Shell("mount " + b.Disk(0).Path + " /mnt; diff -r " + tree + " /mnt/tree; umount /mnt")
}

func TestLab_DisksFailAndHeal(t *testing.T) {
	l := lab.New(t, lab.Options{Flakey: true})
	a, _ := l.Pair()
	d := a.Disk(0)
	a.Fio(lab.Fio{Target: d.Path, Size: "8M"})
	d.Fail(lab.FailWrites)
	a.Fails(lab.Fio{Target: d.Path, Size: "1M"}.Args()...)
	a.Fio(lab.Fio{Target: d.Path, Size: "8M", Verify: true})
	d.Fail(lab.FailAll)
	a.Fails(lab.Fio{Target: d.Path, Size: "8M", Verify: true}.Args()...)
	d.Heal()
	a.Fio(lab.Fio{Target: d.Path, Size: "8M", Verify: true})
}

// The kernel has the driver that all of this is about.
func TestLab_DriverLoads(t *testing.T) {
	l := lab.New(t, lab.Options{Disks: -1, Modules: []string{"ublk_drv"}})
	a, _ := l.Pair()
	a.Run("test", "-c", "/dev/ublk-control")
}
