package splitbrain

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

const block = checksum.BlockBytes

// guardedFile is a lower disk below a Guard, which does each operation at once.
type guardedFile struct {
	checksum.Peers // Nothing is read through the Guard.

	t       *testing.T
	file    *os.File
	guard   *checksum.Guard
	scratch []byte
}

func (g *guardedFile) Issue(x *checksum.IO) {
	var err error
	switch x.Kind {
	case checksum.Read:
		_, err = g.file.ReadAt(x.Mem, int64(x.Off))
	case checksum.Write:
		_, err = g.file.WriteAt(x.Mem, int64(x.Off))
	}
	g.must(err)
	g.guard.Done(x, 0)
}

func (*guardedFile) Finish(uint64, checksum.Result) {}
func (*guardedFile) Mismatch(uint64)                {}
func (*guardedFile) FlushFailed()                   {}
func (*guardedFile) NeedsBackfill()                 {}
func (*guardedFile) Now() int64                     { return 1 }
func (*guardedFile) Take() []byte                   { return make([]byte, block) }
func (*guardedFile) Give([]byte)                    {}
func (*guardedFile) Surplus() int                   { return 0 }
func (g *guardedFile) Scratch() []byte              { return g.scratch }

func (g *guardedFile) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func newGuardedFile(t *testing.T) *guardedFile {
	const capacity = 8 << 20
	g := &guardedFile{t: t, scratch: make([]byte, 3*block)}
	var err error
	g.file, err = os.Create(filepath.Join(t.TempDir(), "disk"))
	g.must(err)
	t.Cleanup(func() { g.file.Close() })
	g.must(g.file.Truncate(capacity))
	sb, err := md.New(md.V09, md.DefaultShape(md.Internal, capacity, 2))
	g.must(err)
	f, err := mdfile.CreateWithChecksums(mdfile.Location{Device: g.file, Placement: md.Internal, Capacity: capacity}, sb, 0, true, 1)
	g.must(err)
	g.guard = checksum.New(*f.StoredChecksums(), g, g)
	return g
}

func (g *guardedFile) write(at uint64, with byte, n int) {
	g.guard.Start(&checksum.Request{Kind: checksum.Write, Off: at, Bytes: uint32(n), Mem: bytes.Repeat([]byte{with}, n)})
}

func (g *guardedFile) corrupt(at int64) {
	_, err := g.file.WriteAt([]byte("bad"), at)
	g.must(err)
}

func TestImageHasNoCorruptBlockOfTheBase(t *testing.T) {
	disk := newGuardedFile(t)
	disk.write(0, 1, 16*block)
	disk.guard.Settle(func() {})
	var file bytes.Buffer
	disk.must(writeHeader(&file, Header{Resource: "r0", Size: 16 * block}))
	disk.must(writeRecord(&file, 2*block, make([]byte, block)))
	disk.must(writeRecord(&file, uint64(ownBlocks), nil))
	build := func(isForced bool) (Image, error) {
		saved, err := ReadSaved(bytes.NewReader(file.Bytes()))
		disk.must(err)
		return saved.BuildImage(t.Context(), disk.file.Name(), filepath.Join(t.TempDir(), "image"), isForced)
	}

	disk.corrupt(2*block + 5) // The saved block takes its place.
	_, err := build(false)
	disk.must(err)
	disk.corrupt(7 * block)
	if _, err := build(false); err == nil || !strings.Contains(err.Error(), "offset 28672 ") {
		t.Fatalf("an image with a corrupt block: %v", err)
	}
	if built, err := build(true); err != nil || !slices.Equal(built.CorruptBlocks, CorruptBlocks{7 * block}) {
		t.Fatalf("with force: %+v, %v", built, err)
	}
}

func TestWriteOfTheDaemonIsNoCorruption(t *testing.T) {
	disk := newGuardedFile(t)
	disk.write(0, 1, 2*block)
	disk.guard.Settle(func() {})
	checked, data := newCheckedDisk(disk.file), make([]byte, block)
	_, err := checked.ReadAt(data, 0) // It has the checksums of both blocks now.
	disk.must(err)
	disk.write(block, 2, block)
	if _, err := checked.ReadAt(data, block); err != nil || len(checked.corrupt) > 0 || data[0] != 2 {
		t.Fatalf("it has read %d, and calls %v corrupt (%v)", data[0], []int64(checked.corrupt), err)
	}
}
