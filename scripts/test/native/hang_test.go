package native

import (
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// The disk of a Primary hangs. It is given up and replaced at once, and the application notices neither. The old disk
// completes its requests later, which must not affect the new one.
func TestReplaceHangingDisk(t *testing.T) {
	c := New(t, Options{Faults: true, Spare: 1, DiskMB: 16})
	a, b := c.Nodes[0], c.Nodes[1]
	use := func(disk string) {
		text := strings.ReplaceAll(c.o.config(), "${alpha.disk0}", "${alpha."+disk+"}")
		a.WriteFile("/etc/urbd.conf", c.Expand(text))
	}
	a.Run("urbdadm", "primary", Resource)
	var load Load
	load.Start(a, Minor(0, 0), 1)
	load.Await(t)

	a.Disk(0).Fault().Set(fault.DiskFault{Hang: true})
	begin := time.Now()
	a.Run("urbdadm", "detach", "--force", Resource)
	if took := time.Since(begin); took > lab.Scale(5*time.Second) {
		t.Errorf("detach --force took %v", took)
	}
	load.Await(t)
	if text := a.Run("urbdsetup", "status", "--verbose", Resource); !strings.Contains(text, "blocked:lower") || !strings.Contains(text, "Another disk can be attached now") {
		t.Errorf("status does not say what it waits for:\n%s", text)
	}
	if text := a.Fails("urbdadm", "attach", Resource).Stderr; !strings.Contains(text, "may still write") {
		t.Errorf("why the disk that hangs is not attached: %s", text)
	}

	use("disk1")
	a.Run("urbdadm", "create-md", "--force", "--no-checksums", Resource)
	a.Run("urbdadm", "attach", Resource)
	c.InSync()
	if text := a.Run("urbdsetup", "status", "--verbose", Resource); strings.Contains(text, "blocked:lower") {
		t.Errorf("the new disk is said to hang:\n%s", text)
	}
	load.Await(t)
	a.Disk(0).Fault().Set(fault.DiskFault{})
	load.Await(t)
	load.End(t)
	c.InSync()
	a.Run("urbdadm", "secondary", Resource)
	lab.SameData(t, a.Disk(1), b.Disk(0), int64(len(load.blocks))*blockSize)
	if err := load.Holds(b.Disk(0)); err != nil {
		t.Error(err)
	}

	a.Run("urbdadm", "detach", Resource)
	use("disk0")
	lab.Eventually(t, timeout, "the old disk", func() error {
		_, err := a.Try("urbdadm", "attach", Resource)
		return err
	})
	c.InSync()
	lab.SameData(t, a.Disk(0), b.Disk(0), int64(len(load.blocks))*blockSize)
}
