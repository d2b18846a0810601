package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// loadedCluster returns two disks and a tie-breaker with default time-outs. Alpha is Primary, under a load that checks itself.
func loadedCluster(t *testing.T) (*native.Cluster, *native.Load) {
	c := native.New(t, native.Options{Nodes: hosts[:3], Diskless: hosts[2:3], DiskMB: diskMB, More: majority, NoTimeouts: true, Faults: true, Disk: resyncNeverYields})
	promiseIs(t, c, "urbd")
	lab.Eventually(t, time.Minute, "the promotion", func() error {
		_, err := c.Nodes[0].Try("urbdadm", "primary", r0)
		return err
	})
	load := &native.Load{}
	load.Start(c.Nodes[0], native.Minor(0, 0), 1)
	load.Await(t)
	return c, load
}

func isDiskless(s *native.Status) bool { return s.Disks["0"] == "Diskless" }

// hangUnderLoad makes the disk of n hang, and waits until alpha has gone on without that disk.
func hangUnderLoad(t *testing.T, c *native.Cluster, load *native.Load, n *native.Node) {
	t.Helper()
	a := c.Nodes[0]
	setDiskFault(t, fault.DiskFault{Hang: true}, n)
	t.Cleanup(func() { setDiskFault(t, fault.DiskFault{}, n) })
	begin := time.Now()
	a.Await("the loss of the disk", func(s *native.Status) bool {
		return n == a && isDiskless(s) || n != a && s.Peers[n.Name].Volumes["0"].Disk != "UpToDate"
	})
	load.Await(t)
	if took := time.Since(begin); took > lab.Scale(7*time.Second) {
		t.Errorf("the writes went on after %v", took)
	}
}

// endWithEqualDisks waits until all disks are UpToDate, and checks that each has all that the load has written.
func endWithEqualDisks(t *testing.T, c *native.Cluster, load *native.Load) {
	t.Helper()
	c.InSync()
	load.Await(t)
	load.End(t)
	c.InSync()
	c.Compare(load, c.Nodes[0], native.Minor(0, 0))
}

func TestHungDisk_OfASecondaryComesBack(t *testing.T) {
	c, load := loadedCluster(t)
	hangUnderLoad(t, c, load, c.Nodes[1])
	setDiskFault(t, fault.DiskFault{}, c.Nodes[1])
	endWithEqualDisks(t, c, load)
}

// The disk is reattached at once after its first hang. After the second it has to wait, and a detach cancels the
// reattach.
func TestHungDisk_OfThePrimaryComesBack(t *testing.T) {
	c, load := loadedCluster(t)
	a := c.Nodes[0]
	hangUnderLoad(t, c, load, a)
	a.Fails("urbdsetup", "attach", "10", a.Disk(0).Path, a.Disk(0).Path, "internal")
	setDiskFault(t, fault.DiskFault{}, a)
	c.InSync()

	hangUnderLoad(t, c, load, a)
	setDiskFault(t, fault.DiskFault{}, a)
	a.Daemon().AwaitLog("it is attached again after a pause")
	if !isDiskless(a.Status()) || !wantsDiskBack(a) {
		t.Fatalf("the disk does not wait for its reattach: %v", a.Status())
	}
	_, _ = a.Try("urbdadm", "detach", r0) // It may say that there is no disk.
	if wantsDiskBack(a) {
		t.Error("the disk is to come back after a detach")
	}
	a.Run("urbdadm", "attach", r0)
	endWithEqualDisks(t, c, load)
}

// wantsDiskBack reports whether the journal has a disk that is to come back.
func wantsDiskBack(n *native.Node) bool {
	return strings.Contains(n.Run("cat", "/run/urbd/res/"+r0+".json"), "LeftBehind")
}

// The next daemon brings the disk back, but not while requests of the daemon before it have not ended.
func TestHungDisk_ComesBackAfterAnUpgrade(t *testing.T) {
	c, load := loadedCluster(t)
	a := c.Nodes[0]
	hangUnderLoad(t, c, load, a)
	a.Upgrade()
	load.Await(t)
	if s := a.Status(); !isDiskless(s) {
		t.Errorf("the disk is back while it hangs: %v", s)
	}
	setDiskFault(t, fault.DiskFault{}, a)
	endWithEqualDisks(t, c, load)
}
