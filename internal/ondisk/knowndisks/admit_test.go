package knowndisks

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored/storedtest"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeDisk is a disk in memory. Its serial number is its identity, and may be empty.
type fakeDisk struct {
	path, serial string
	bytes        []byte
}

const diskBytes = 1 << 20

func newDisk(path, serial string) *fakeDisk { return &fakeDisk{path, serial, make([]byte, diskBytes)} }

func (d *fakeDisk) clone(path, serial string) *fakeDisk {
	return &fakeDisk{path, serial, bytes.Clone(d.bytes)}
}

func (d *fakeDisk) ReadAt(p []byte, at int64) (int, error)  { return copy(p, d.bytes[at:]), nil }
func (d *fakeDisk) WriteAt(p []byte, at int64) (int, error) { return copy(d.bytes[at:], p), nil }
func (d *fakeDisk) Sync() error                             { return nil }

func (d *fakeDisk) identity() Identity {
	if d.serial == "" {
		return nil
	}
	return Identity{"serial": d.serial}
}

// node plays the part of the daemon. Each resource has one volume, whose minor is the last byte of the name.
type node struct {
	*testing.T
	book     *Book
	attached []string
	fstab    MountTable
}

func newNode(t *testing.T) *node { return &node{T: t, book: Open(t.TempDir())} }

func placeOf(data, meta *fakeDisk) mdfile.Location {
	if data == meta {
		return mdfile.Location{Device: meta, Placement: md.Internal, Capacity: diskBytes}
	}
	return mdfile.Location{Device: meta, Placement: md.FlexExternal, Capacity: diskBytes}
}

// use makes new meta data, attaches the disks, writes to the volume and detaches them.
func (n *node) use(resource string, data, meta *fakeDisk) {
	n.Helper()
	place := placeOf(data, meta)
	sb, err := md.New(md.V09, md.DefaultShape(place.Placement, diskBytes, 1))
	must(n.T, err)
	sb.CurrentUUID = 0x1000
	_, err = mdfile.Create(place, sb)
	must(n.T, err)
	n.admits(resource, data, meta)
	const at = 3 * sampleBytes
	copy(data.bytes[at:], resource)
	store, err := n.book.Sample(Volume{Resource: resource}, data, place, []uint64{at})
	must(n.T, err)
	must(n.T, store())
}

func (n *node) attach(resource string, data, meta *fakeDisk) error {
	f, err := mdfile.Open(placeOf(data, meta))
	must(n.T, err)
	a, err := n.book.Admit(&Candidate{Volume: Volume{Resource: resource}, Minor: uint32(resource[len(resource)-1]), Path: data.path, MetaPath: meta.path,
		Data: data.identity(), Meta: meta.identity(), Disk: data, MetaData: f, IsInFstab: n.fstab.Names(data.path),
		HasDisk: func(v Volume) bool { return slices.Contains(n.attached, v.Resource) }})
	if err != nil {
		return err
	}
	f.Super.DeviceUUID, f.Super.NodeID, f.Super.EffectiveSize = a.Stamp, 0, diskBytes/1024
	f.Super.LastUsedByUrbd = true
	return errors.Join(f.Store(), a.Remember())
}

func (n *node) admits(resource string, data, meta *fakeDisk) {
	n.Helper()
	must(n.T, n.attach(resource, data, meta))
}

func (n *node) refuses(resource string, data, meta *fakeDisk, why string) {
	n.Helper()
	if r, ok := errors.AsType[*Refusal](n.attach(resource, data, meta)); !ok || !strings.Contains(r.Why, why) {
		n.Fatalf("%s on %s and %s: refusal %v, want %q", resource, data.path, meta.path, r, why)
	}
}

func TestDisksWithoutIdentity(t *testing.T) {
	n, b, c := newNode(t), newDisk("vdb", ""), newDisk("vdc", "")
	n.use("r0", b, b)
	n.use("r1", c, c)
	n.refuses("r2", b, b, "disk of r0/0")
	b.path, c.path = c.path, b.path
	n.refuses("r0", c, c, "disk of r1/0")
	n.admits("r0", b, b)

	snapshot := b.clone("vdd", "")
	n.admits("r2", snapshot, snapshot)
	n.refuses("r0", snapshot, snapshot, "disk of r2/0")
	snapshot = b.clone("vdd", "")
	n.attached = []string{"r0"}
	n.admits("r2", snapshot, snapshot)

	data, meta := newDisk("vde", ""), newDisk("vdf", "")
	n.use("r3", data, meta)
	n.refuses("r3", newDisk("vde", ""), meta, "it is empty")
	n.admits("r3", data.clone("vdg", ""), meta)
}

func TestExternalMetaData(t *testing.T) {
	n := newNode(t)
	data0, meta0, data1, meta1 := newDisk("a", "A"), newDisk("b", "B"), newDisk("c", "C"), newDisk("d", "D")
	n.use("r0", data0, meta0)
	n.use("r1", data1, meta1)
	n.refuses("r0", data1, meta0, "c is not the disk of r0/0: this node knows it as the disk of r1/0")
	n.refuses("r0", data0, meta1, "d is not the disk of r0/0")
	n.refuses("r0", data1, meta1, "disk of r1/0")
	n.refuses("r0", newDisk("e", "E"), meta0.clone("f", "F"), "it is empty")
	n.admits("r2", data0.clone("g", "G"), meta0.clone("h", "H")) // A snapshot becomes a new resource.

	n.admits("r0", data0, meta0) // No samples are left.
	n.refuses("r0", data0.clone("i", "I"), meta0, "not detached in order")
	n.refuses("renamed0", newDisk("e", "E"), meta0, "not detached in order")
	n.admits("r0", data0.clone("i", "I"), meta0.clone("j", "J"))

	n.use("r3", data1, newDisk("k", "K"))
	n.refuses("r1", data1, meta1, "disk of r3/0")
	must(t, rename(n.book, "r3", "r4"))
	n.attached = []string{"r4"} // It has gone on to another disk.
	n.refuses("r1", data1, meta1, "r3/0 has used it since")
}

func TestTwoDisksWithOneSerialNumber(t *testing.T) {
	n := newNode(t)
	data0, meta0, data1, meta1 := newDisk("a", "0"), newDisk("b", "B"), newDisk("c", "0"), newDisk("d", "D")
	n.use("r0", data0, meta0)
	n.attached = []string{"r0"}
	n.use("r1", data1, meta1)
	n.attached = nil
	n.admits("r1", data1, meta1)
	n.admits("r0", data0, meta0)
}

func TestNotesAreLostOrDamaged(t *testing.T) {
	n, a, b := newNode(t), newDisk("a", "A"), newDisk("b", "B")
	n.use("r0", a, a)
	n.use("r1", b, b)
	n.book = Open(n.book.varLib)
	n.refuses("r0", b, b, "disk of r1/0")
	must(t, os.WriteFile(n.book.file(Volume{Resource: "r1"}), []byte("{"), 0o600))
	n.refuses("r0", b, b, "whether it belongs to r1/0")
	n.admits("r0", a, a)
	must(t, errors.Join(n.book.NoteSectors(Volume{Resource: "r1"}, 8), n.book.NoteMounted(MountTable{"", "b"}), rename(n.book, "r1", "r2")))
	n.refuses("r2", b, b, "r2.0.0 cannot be used")
	f, err := mdfile.Open(placeOf(b, b))
	must(t, err)
	f.Super.DeviceUUID = AcceptedStamp("r2", 0, "b")
	must(t, f.Store())
	n.admits("r2", b, b)
	storedtest.Damage(t, n.book.file(Volume{Resource: "r2"}), func() (any, error) {
		if err := n.book.Check(Volume{Resource: "r2"}); err != nil {
			n.refuses("r2", b, b, "r2.0.0 cannot be used")
			return nil, err
		}
		return n.book.read(Volume{Resource: "r2"}), nil
	})
	must(t, os.RemoveAll(statefile.Disk.Folder(n.book.varLib)))
	n.admits("r1", b, b)
}

func rename(b *Book, from, to string) error {
	defer b.Reread()
	return statefile.Roots{statefile.VarLib: b.varLib}.Rename(from, to, nil)
}
