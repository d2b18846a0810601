package upkeep

import (
	"bytes"
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Both ways that the refusal names end with equal disks.
func TestDiskWrittenWithoutUrbdIsRefused(t *testing.T) {
	const (
		write = "dd if=/dev/urandom of=$(urbdadm sh-ll-dev r0) bs=4k seek=17 count=1 oflag=direct"
		read  = "dd if=$(urbdadm sh-ll-dev r0) bs=4k skip=17 count=1 iflag=direct status=none | sha256sum"
	)
	c := native.New(t, native.Options{DiskMB: diskMB, Disk: fastResync})
	a, b := c.Nodes[0], c.Nodes[1]
	bothHave := func(want string) {
		t.Helper()
		c.InSync()
		lab.SameData(t, a.Disk(0), b.Disk(0), 1<<20)
		if b.Shell(read) != want {
			t.Fatal("the side that was to be given up has won")
		}
	}
	writeMark(t, a, 1)
	adm(b, "down r0")
	before := b.Shell(read)
	b.Shell(write)
	refused(t, b, "urbdadm up r0", "has been written to", "urbdadm create-md r0/0", "urbdadm adjust r0")
	adm(b, "accept-disk r0")
	refused(t, b, "urbdadm up r0", "has been written to")
	adm(b, "create-md --force r0/0")
	adm(b, "adjust r0")
	bothHave(before)

	adm(b, "down r0")
	b.Shell(write)
	written := b.Shell(read)
	writeMark(t, a, 2)
	refused(t, b, "urbdadm up r0", "urbdadm primary --force r0")
	for _, command := range []string{"down r0", "create-md --force r0/0", "up r0"} {
		c.Each(func(n *native.Node) { adm(n, command) })
	}
	adm(b, "primary --force r0")
	bothHave(written)

	t.Log("a crash leaves no samples")
	adm(b, "secondary r0")
	b.Kill()
	b.Shell("rm -rf /run/urbd/*; echo " + b.Disk(0).Path + " /srv ext4 defaults >/run/fstab; mount --bind /run/fstab /etc/fstab")
	b.Boot()
	refused(t, b, "urbdadm up r0", "/etc/fstab mounts", "urbdadm create-md r0/0", "urbdadm accept-disk r0/0")
}

// A disk that has failed its flush loses its cache in a power cut. That is no write of somebody else.
func TestLostCacheIsNoForeignWrite(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: diskMB, Disk: fastResync, Faults: true})
	a, b := c.Nodes[0], c.Nodes[1]
	adm(a, "primary r0")
	volume, err := native.Dial(a.Socket(native.Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer volume.Close()
	data, disk := bytes.Repeat([]byte{1}, 256<<10), b.Disk(0).Fault()
	if err := errors.Join(volume.Do(native.Write, native.FUA, 0, make([]byte, len(data))), disk.Set(fault.DiskFault{Flush: unix.EIO}),
		volume.Do(native.Write, 0, 0, data), volume.Do(native.Flush, 0, 0, nil)); err != nil {
		t.Fatal(err)
	}
	adm(b, "down r0")
	if lost, err := disk.CutPower(1); lost == 0 || err != nil {
		t.Fatalf("the power cut has lost %d blocks: %v", lost, err)
	}
	if err := disk.Set(fault.DiskFault{}); err != nil {
		t.Fatal(err)
	}
	adm(b, "up r0")
	c.InSync()
	lab.SameData(t, a.Disk(0), b.Disk(0), 1<<20)
}
