package knowndisks

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

func (n *node) editSuperblock(data, meta *fakeDisk, edit func(*md.Superblock)) {
	f, err := mdfile.Open(placeOf(data, meta))
	must(n.T, err)
	edit(&f.Super)
	must(n.T, f.Store())
}

func (n *node) accept(data, meta *fakeDisk) {
	n.editSuperblock(data, meta, func(sb *md.Superblock) { sb.DeviceUUID = AcceptedStamp("r0", 0, data.path) })
}

func TestWrittenDisk(t *testing.T) {
	const btrfsSuperblock = 68<<10 - 1
	for _, serial := range []string{"A", ""} {
		internal := newDisk("a", serial)
		for data, meta := range map[*fakeDisk]*fakeDisk{internal: internal, newDisk("a", serial): newDisk("b", "B")} {
			n := newNode(t)
			n.use("r0", data, meta)
			data.bytes[btrfsSuperblock+sampleBytes]++
			n.refuses("r0", data, meta, "has been written to")
			n.accept(data, meta)
			n.refuses("r0", data, meta, "has been written to")

			n.use("r0", data, meta)
			data.bytes[0]++
			n.editSuperblock(data, meta, func(sb *md.Superblock) { sb.LastUsedByUrbd = false }) // So does kernel DRBD.
			n.admits("r0", data, meta)
		}
	}
}

func TestMountedDiskWithoutSamples(t *testing.T) {
	n, a := newNode(t), newDisk("a", "A")
	n.fstab = MountTable{"a"}
	n.use("r0", a, a)
	must(t, n.book.NoteMounted(n.fstab))
	n.admits("r0", a, a) // The samples show that nothing was written. A crash follows.
	n.refuses("r0", a, a, "/etc/fstab mounts a")
	n.fstab = nil
	n.admits("r0", a, a)
	must(t, n.book.NoteMounted(MountTable{"a"}))
	n.refuses("r0", a, a, "has been mounted")
	n.accept(a, a)
	n.admits("r0", a, a)
	n.admits("r0", a, a)
}

func TestReadMountTable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "fstab")
	must(t, os.WriteFile(file, []byte("#/dev/a /a xfs\n/dev/b /b xfs\n\nUUID=\"c\" /c xfs nofail 0 0\nLABEL=d /d xfs ro,noauto\nproc /proc proc\n"), 0o600))
	if got := ReadMountTable(file); !slices.Equal(got, MountTable{"/dev/b", "/dev/disk/by-uuid/c"}) {
		t.Errorf("the table has %q", got)
	}
}
