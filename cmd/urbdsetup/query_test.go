package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// check-resize notes the size of a disk that has grown only after the internal meta data have moved.
func TestNoteFollowsMetaData(t *testing.T) {
	const before, after = 4 << 20, 8 << 20
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	disk, err := os.Create(filepath.Join(dir, "disk"))
	check(err)
	defer disk.Close()
	expect := func(p md.Placement, size, uuid uint64) {
		t.Helper()
		check(noteSize(dir, 7, disk.Name(), p))
		if n, _ := lastknown.Read(7, dir); n.Size != size || n.UUID != uuid {
			t.Errorf("the note has size %d and UUID %d, want %d and %d", n.Size, n.UUID, size, uuid)
		}
	}
	check(disk.Truncate(before))
	sb, err := md.New(md.V09, md.DefaultShape(md.Internal, before, 1))
	check(err)
	sb.DeviceUUID = 5
	f, err := mdfile.Create(mdfile.Location{Device: disk, Placement: md.Internal, Capacity: before}, sb)
	check(err)
	expect(md.Internal, before, 5)
	check(disk.Truncate(after))
	expect(md.Internal, before, 5)
	expect(md.FlexInternal, before, 5)
	_, err = f.Move(after)
	check(err)
	expect(md.Internal, after, 5)
	expect(md.FlexExternal, after, 0)
}
