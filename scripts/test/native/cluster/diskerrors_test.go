package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// fullPool refuses writes to the first blocks of the data. The meta data lie in blocks that a pool has allocated.
var fullPool = fault.DiskFault{Write: syscall.ENOSPC, To: 1 << 20}

func setDiskFault(t *testing.T, f fault.DiskFault, nodes ...*native.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Disk(0).Fault().Set(f); err != nil {
			t.Fatal(err)
		}
	}
}

func awaitDisk(want string, nodes ...*native.Node) {
	for _, n := range nodes {
		n.Await("a disk that is "+want, func(s *native.Status) bool { return s.Disks["0"] == want })
	}
}

// All thin pools fill up with the same write. The steps of docs/trouble.md bring the volume back without force,
// whether its Primary has been demoted meanwhile or not.
func TestAllPoolsFillUp(t *testing.T) {
	for _, demoted := range []bool{false, true} {
		t.Run(fmt.Sprint("demoted=", demoted), func(t *testing.T) {
			c := native.New(t, native.Options{Nodes: hosts[:3], DiskMB: diskMB, Faults: true, More: majority})
			promiseIs(t, c, "urbd")
			if err := promoteAndWrite(c, 0, 0x11); err != nil {
				t.Fatal(err)
			}
			setDiskFault(t, fullPool, c.Nodes...)
			if err := onFirstBlock(c, 0, native.Write, filledBlock(0x22)); !errors.Is(err, syscall.EIO) {
				t.Fatalf("a write to three full pools ended with %v", err)
			}
			awaitDisk("Diskless", c.Nodes...)
			promiseIs(t, c, "urbd")
			if demoted {
				c.Nodes[0].Run("urbdadm", "secondary", r0)
			}

			setDiskFault(t, fault.DiskFault{}, c.Nodes...)
			for _, n := range slices.Backward(c.Nodes) {
				n.Run("urbdadm", "attach", r0)
			}
			awaitDisk("UpToDate", c.Nodes...)
			c.Nodes[0].Run("urbdadm", "primary", r0)
			block := make([]byte, 4096)
			if err := onFirstBlock(c, 0, native.Read, block); err != nil || !bytes.Equal(block, filledBlock(0x11)) {
				t.Fatalf("the first block holds %#x, and its read ended with %v", block[0], err)
			}
			if err := onFirstBlock(c, 0, native.Write, filledBlock(0x33)); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Under pass_on, the resync to a full pool ends with failed blocks. It is repeated when the disk is attached again.
func TestResyncToAFullPoolIsRepeated(t *testing.T) {
	c, _, b, _ := withTieBreaker(t, native.Options{Faults: true, Disk: "on-io-error pass_on;", More: majority})
	setDiskFault(t, fullPool, b)
	if err := promoteAndWrite(c, 0, 0x11); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, time.Minute, "the end of a resync with a failed block", func() error {
		if log := b.Daemon().Log(); !strings.Contains(log, ", 1 blocks failed") {
			return fmt.Errorf("the log says:\n%s", log)
		}
		return nil
	})
	awaitDisk("Inconsistent", b)

	setDiskFault(t, fault.DiskFault{}, b)
	b.Run("urbdadm", "detach", r0+"/0")
	b.Run("urbdadm", "attach", r0+"/0")
	bothDisksHold(t, c, 0x11)
}

// A fence handler takes the exit codes 0 and 5 of outdate for success. It must get neither from a disk that fails to
// store its new state.
func TestOutdateOnAFailingDisk(t *testing.T) {
	c := three(t, native.Options{Faults: true})
	b := c.Nodes[1]
	c.Nodes[0].Run("urbdadm", "secondary", r0)
	b.Run("urbdadm", "disconnect", r0)
	awaitDisk("UpToDate", b)
	setDiskFault(t, fault.DiskFault{Write: syscall.EIO}, b)
	// The first call usually finds the disk attached, unless a write that follows the disconnect has failed already.
	// The second call always finds it detached.
	for _, call := range []string{"first", "second"} {
		r := b.Fails("urbdadm", "outdate", r0)
		if r.Status == 5 || !strings.Contains(r.Stderr, "could not be stored") {
			t.Errorf("the %s outdate ended with %d:\n%s", call, r.Status, r.Stderr)
		}
		awaitDisk("Diskless", b)
	}

	setDiskFault(t, fault.DiskFault{}, b)
	b.Run("urbdadm", "attach", r0)
	b.Run("urbdadm", "outdate", r0)
	b.Run("urbdadm", "detach", r0)
	b.Run("urbdadm", "attach", r0)
	awaitDisk("Outdated", b)
}

// A detached disk is outdated in its meta data. An Inconsistent disk is left alone, with exit code 5.
func TestOutdateOnADetachedDisk(t *testing.T) {
	c := three(t, native.Options{})
	b := c.Nodes[1]
	c.Nodes[0].Run("urbdadm", "secondary", r0)
	b.Run("urbdadm", "disconnect", r0)
	awaitDisk("UpToDate", b)
	b.Run("urbdadm", "detach", r0)
	b.Run("urbdadm", "outdate", r0)
	b.Run("urbdadm", "attach", r0)
	awaitDisk("Outdated", b)
	b.Fails("urbdadm", "primary", r0)

	b.Run("urbdadm", "invalidate", r0)
	r := b.Fails("urbdadm", "outdate", r0)
	if r.Status != 5 {
		t.Errorf("outdate of an Inconsistent disk ended with %d:\n%s", r.Status, r.Stderr)
	}
}
