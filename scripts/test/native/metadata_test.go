package native

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/scripts/lab"
)

// Meta data that do not belong to the device, or are not whole, are refused in DRBD's
// words; put right again, they are attached.
func TestMetaDataRefused(t *testing.T) {
	c := New(t, Options{})
	a := c.Nodes[0]
	a.Run("urbdadm", "down", Resource)
	a.Run("urbdadm", "apply-al", Resource) // nothing is dumped before that
	disk := a.Disk(0).Path
	found := regexp.MustCompile(`# md_offset (\d+)`).FindStringSubmatch(a.Run("urbdadm", "dump-md", Resource))
	if found == nil {
		t.Fatal("dump-md names no md_offset")
	}
	offset, err := strconv.ParseInt(found[1], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	const (
		effectiveSize = 0x00 // struct meta_data_on_disk_9
		magic         = 0x3c
		bmOffset      = 0x4c
	)
	for _, bad := range []struct {
		name  string
		spoil func(block []byte)
		want  string
	}{
		{"wiped", func(b []byte) { clear(b) }, "(119) No valid meta-data signature found."},
		{"torn", func(b []byte) { clear(b[512:]); clear(b[bmOffset : bmOffset+4]) }, "(119) No valid meta-data signature found."},
		{"unknown version", func(b []byte) { b[magic+3]++ }, "(119) No valid meta-data signature found."},
		{"larger device", func(b []byte) { grow(b[effectiveSize:]) }, "(170) Implicit device shrinking not allowed."},
	} {
		good := make([]byte, 4096)
		onDisk(t, disk, func(f *os.File) error { _, err := f.ReadAt(good, offset); return err })
		block := append([]byte(nil), good...)
		bad.spoil(block)
		onDisk(t, disk, func(f *os.File) error { _, err := f.WriteAt(block, offset); return err })
		a.Fails("urbdadm", "up", Resource) // It leaves nothing behind.
		a.Run("urbdadm", "adjust", "--skip-disk", "--skip-net", Resource)
		o := a.Fails("urbdadm", "attach", Resource)
		if text := o.Stderr + o.Stdout; o.Status != 10 || !strings.Contains(text, bad.want) {
			t.Errorf("%s: status %d, want 10 and %q:\n%s", bad.name, o.Status, bad.want, text)
		}
		if got := strings.TrimSpace(a.Run("urbdadm", "dstate", Resource)); !strings.HasPrefix(got, "Diskless") {
			t.Errorf("%s: the disk is %s", bad.name, got)
		}
		a.Run("urbdadm", "down", Resource)
		onDisk(t, disk, func(f *os.File) error { _, err := f.WriteAt(good, offset); return err })
	}
	a.Run("urbdadm", "up", Resource)
	c.sameDisks()
}

// grow makes an effective size that of a device 8 sectors larger than it is.
func grow(b []byte) { binary.BigEndian.PutUint64(b, binary.BigEndian.Uint64(b)+8) }

// onDisk does something with a lower disk that nobody else has open.
func onDisk(t *testing.T, path string, do func(*os.File) error) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|unix.O_SYNC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := do(f); err != nil {
		t.Fatal(err)
	}
}

// A Primary's daemon is killed, and exactly the extents of its activity log are synchronised again. The real drbdmeta
// lists those extents, although the log has a sequence number that DRBD does not know.
func TestActivityLogIsResynced(t *testing.T) {
	const beyond = 16*4096 - 65496 // KiB of the last extent beyond the end of the device
	c := New(t, Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", Resource)
	for _, at := range []string{"0", "12M", "28M", "60M"} { // extents 0, 3, 7, 15
		qemuIO(a, Minor(0, 0), "write -P 7 "+at+" 4k")
	}
	c.InSync()
	a.Kill()
	image := filepath.Join(t.TempDir(), "crashed")
	a.Run("cp", "--sparse=always", a.Disk(0).Path, image)
	requireCounts(t, image)
	meta := "drbdmeta --force 0 v09 " + image + " internal "
	dump := a.Shell(meta + "apply-al >&2; " + meta + "dump-md")
	found := regexp.MustCompile(`# bits-set (\d+);`).FindStringSubmatch(dump)
	if found == nil {
		t.Fatalf("drbdmeta dump-md names no bits-set:\n%s", dump)
	}
	bits, err := strconv.ParseInt(found[1], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	if bits != 4*1024 { // drbdmeta marks whole extents, also the last one
		t.Errorf("drbdmeta finds %d bits in the activity log, want those of 4 extents", bits)
	}
	before := b.Figures(0).Received
	a.Boot()
	c.InSync()
	if copied := b.Figures(0).Received - before; copied != bits*4-beyond {
		t.Errorf("%d KiB were copied, the activity log names %d KiB", copied, bits*4-beyond)
	}
	c.sameDisks()
}

// requireCounts ends the test if the activity log of a disk's image has no sequence number.
func requireCounts(t *testing.T, image string) {
	t.Helper()
	onDisk(t, image, func(f *os.File) error {
		info, err := f.Stat()
		if err != nil {
			return err
		}
		meta, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: uint64(info.Size())})
		if err == nil && meta.ALSeq().Count == 0 {
			t.Fatal("the activity log has no sequence number")
		}
		return err
	})
}

// sameDisks has the Primary demoted, and compares the disks.
func (c *Cluster) sameDisks() {
	c.t.Helper()
	c.InSync()
	c.Nodes[0].Run("urbdadm", "secondary", Resource)
	size := c.Nodes[0].Figures(0).Size
	if size == 0 {
		c.t.Fatalf("the volume has no size")
	}
	lab.SameData(c.t, c.Nodes[0].Disk(0), c.Nodes[1].Disk(0), size<<10)
}

// Volumes whose meta data are those of DRBD 8.4 are used as they are, and the tools know them.
func TestMetaDataOf84(t *testing.T) {
	c := New(t, Options{Down: true, DiskMB: 16})
	c.Each(func(n *Node) {
		n.Run("urbdmeta", "--force", "0", "v08", n.Disk(0).Path, "internal", "create-md")
		if o, err := n.Exec(timeout, "", "urbdadm", "up", Resource); err != nil || o.Status != 0 || o.Stderr != "" {
			t.Errorf("up: %v, status %d\n%s", err, o.Status, o.Stderr)
		}
	})
	a := c.Nodes[0]
	a.Await("connections", (*Status).Met)
	a.Run("urbdadm", "new-current-uuid", "--clear-bitmap", Resource+"/0")
	c.InSync()
	a.Run("urbdadm", "primary", Resource)
	qemuIO(a, Minor(0, 0), "write -P 7 0 1M")
	a.Run("urbdadm", "secondary", Resource)
	online := a.Run("urbdadm", "get-gi", Resource)
	a.Run("urbdadm", "down", Resource)
	if offline := a.Run("urbdadm", "get-gi", Resource); offline[:16] != online[:16] {
		t.Errorf("generation %s while it is up, %s after", online, offline)
	}
	a.Run("urbdadm", "apply-al", Resource)
	if text := a.Run("urbdadm", "dump-md", Resource); !strings.Contains(text, `version "v08";`) {
		t.Errorf("dump-md prints\n%s", text)
	}
	a.Run("urbdadm", "up", Resource)
	c.InSync()
}
