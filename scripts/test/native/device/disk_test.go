package device

import (
	"strings"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// A node that says it has 1 MiB left is not to take a bitmap that needs more than that while it is
// clean. With 16 MiB it takes that bitmap, which has 1 GiB on disk.
func TestScenario_bitmap_oom(t *testing.T) {
	n := native.New(t, native.Options{Nodes: []string{"alpha"}, DiskMB: 32 << 20, Down: true}).Nodes[0]
	n.Shell("echo 'MemAvailable: 1024 kB' >/run/meminfo; mount --bind /run/meminfo /proc/meminfo")
	if text := n.Fails("urbdadm", "up", r0).Stderr; !strings.Contains(text, "(140)") || !strings.Contains(text, "and 1 are available") {
		t.Errorf("why it is not attached: %s", text)
	}
	n.Shell("echo 'MemAvailable: 16384 kB' >/run/meminfo")
	n.Run("urbdadm", "adjust", r0)
	n.Run("umount", "/proc/meminfo")
	said(t, n, "Inconsistent", "urbdadm", "dstate", r0)
}

// Who gives up a detach that waits for a hanging disk can go on with other commands.
func TestScenario_interrupt_detach(t *testing.T) {
	c := native.New(t, native.Options{Faults: true, DiskMB: diskMB, Disk: fastResync})
	a := c.Nodes[0]
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	must(t, a.Disk(0).Fault().Set(fault.DiskFault{Hang: true}))
	defer a.Disk(0).Fault().Set(fault.DiskFault{})
	detach := a.Start("detach", "urbdsetup", "detach", "10")
	said(t, a, "124", "sh", "-c", "timeout 2 urbdsetup resource-options r0; echo $?") // it keeps others waiting
	detach.Signal(syscall.SIGINT)
	if detach.Wait(timeout) == 0 {
		t.Error("a detach that was interrupted ended well")
	}
	a.Run("urbdadm", "resource-options", r0)
	if strings.Contains(a.Daemon().Log(), "to=Failed") {
		t.Error("the next command waited until the disk was given up")
	}
	must(t, a.Disk(0).Fault().Set(fault.DiskFault{}))
	a.Await("its end", func(s *native.Status) bool { return s.Disks["0"] == "Diskless" })
	load.Await(t)
	load.End(t)
	a.Run("urbdadm", "attach", r0)
	c.Compare(&load, a, native.Minor(0, 0))
}
