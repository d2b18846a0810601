package cluster

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// A full Btrfs takes votes, although another program takes all room between two of them.
func TestVotes_FullBtrfs(t *testing.T) {
	c := native.New(t, native.Options{Nodes: hosts[:1], Down: true, Spare: 1, DiskMB: 128})
	n := c.Nodes[0]
	if known, _ := n.Try("sh", "-c", "modprobe btrfs; cat /proc/filesystems"); !strings.Contains(known, "btrfs") {
		t.Skip("the kernel has no Btrfs")
	}
	n.Shell(c.Expand("mkfs.btrfs -q ${alpha.disk1}; mkdir /run/btrfs; mount ${alpha.disk1} /run/btrfs"))
	defer n.Run("umount", "/run/btrfs")
	file := votes.File(n.Root("/run/btrfs"), r0, 0, 0)
	store := func(vote byte) (fileSize int64) {
		t.Helper()
		if err := errors.Join(votes.Store(t.Context(), file, []byte{vote}), votes.Probe(t.Context(), file)); err != nil {
			t.Fatalf("vote %d: %v", vote, err)
		}
		info, err := os.Stat(file)
		if got, loadErr := votes.Load(file); !bytes.Equal(got, []byte{vote}) || err != nil {
			t.Fatalf("the vote is %v, want %d: %v, %v", got, vote, err, loadErr)
		}
		return info.Size()
	}
	fill := func() {
		n.Shell("for size in 1M 4k 4k 4k; do dd if=/dev/zero of=/run/btrfs/fill bs=$size oflag=append conv=notrunc || sync -f /run/btrfs; done")
	}
	store(1)
	for vote := byte(2); vote < 5; vote++ {
		fill()
		t.Logf("vote %d has a file of %d bytes", vote, store(vote))
	}
	n.Shell("rm -f /run/btrfs/votes/r0/*.spare1") // Another program has been first to take a freed block.
	for vote := byte(5); vote < 8; vote++ {
		fill()
		t.Logf("vote %d has a file of %d bytes", vote, store(vote))
	}
	n.Shell("rm /run/btrfs/fill; sync -f /run/btrfs")
	if size := store(8); size != 512 {
		t.Errorf("with room the file has %d bytes, and not one sector", size)
	}
}

// The upgrade of a Primary is refused while its store of votes fails or hangs, and the old daemon goes on writing.
func TestVotes_NoUpgradeWithoutStore(t *testing.T) {
	c := native.New(t, native.Options{Nodes: hosts[:3], Down: true, Spare: 1, DiskMB: diskMB, More: majority, Faults: true})
	a := c.Nodes[0]
	a.Shell(c.Expand("mkfs.ext4 -q ${alpha.disk1}; mkdir -p /var/lib/urbd/votes; mount ${alpha.disk1} /var/lib/urbd/votes"))
	c.Up()
	promiseIs(t, c, "urbd")
	lab.Eventually(t, time.Minute, "the first write", func() error { return promoteAndWrite(c, 0, 0x11) })
	isRefused := func(why string) {
		t.Helper()
		if text, err := a.TryUpgrade(); err == nil || !strings.Contains(text+err.Error(), "cannot store its vote") || !strings.Contains(text+err.Error(), why) {
			t.Fatalf("the upgrade is not refused with %q: %s, %v", why, text, err)
		}
		if err := onFirstBlock(c, 0, native.Write, filledBlock(0x22)); err != nil {
			t.Fatal(err)
		}
	}
	a.Run("mount", "-o", "remount,ro", "/var/lib/urbd/votes")
	isRefused("read-only")
	a.Run("mount", "-o", "remount,rw", "/var/lib/urbd/votes")

	setFault := func(f fault.DiskFault) {
		if err := a.Disk(1).Fault().Set(f); err != nil {
			t.Error(err)
		}
	}
	setFault(fault.DiskFault{Hang: true})
	defer setFault(fault.DiskFault{})
	isRefused("has not answered")
	setFault(fault.DiskFault{})
	a.Upgrade()
	if err := onFirstBlock(c, 0, native.Write, filledBlock(0x33)); err != nil {
		t.Fatal(err)
	}
}
