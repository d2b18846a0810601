package mdfile

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
	"github.com/urbd/urbd/replication/unit"
)

// brittle is a device that fails from the n-th write on.
type brittle struct {
	*mdtest.Image
	writes int
}

var errBroken = errors.New("the power went out")

func (b *brittle) WriteAt(p []byte, off int64) (int, error) {
	b.writes--
	if b.writes < 0 {
		return 0, errBroken
	}
	return b.Image.WriteAt(p, off)
}

// TestApplyALInterrupted: wherever apply-al is interrupted, doing it again gives
// the same bitmap as doing it once.
func TestApplyALInterrupted(t *testing.T) {
	const name = "v09-int-512m-p3-kernel-primary"
	want := mdtest.Load(t, name+"-applied")
	for n := 0; ; n++ {
		p := place(t, name)
		disk := &brittle{p.Device.(*mdtest.Image), n}
		p.Device = disk
		f := open(t, p)
		f.Super.Members = 0 // drbdmeta 9.22 does not know the field
		_, err := f.ApplyAL()
		if err == nil {
			if n < 10 {
				t.Fatalf("only %d writes", n)
			}
			return
		}
		if !errors.Is(err, errBroken) {
			t.Fatal(err)
		}
		disk.writes = 1 << 30
		f = open(t, p)
		f.Super.Members = 0
		if _, err := f.ApplyAL(); err != nil {
			t.Fatalf("again, after %d writes: %v", n, err)
		}
		if !disk.Equal(want) {
			t.Fatalf("interrupted after %d writes: the image differs", n)
		}
	}
}

// TestCreateInterrupted: before the last write there are no meta data.
func TestCreateInterrupted(t *testing.T) {
	for n := 0; ; n++ {
		disk := &brittle{mdtest.NewImage(8 << 20), n}
		p := Location{disk, md.Internal, 8 << 20}
		sb, err := md.New(md.V09, md.DefaultShape(p.Placement, p.Capacity, 2))
		if err != nil {
			t.Fatal(err)
		}
		_, err = Create(p, sb)
		_, found := Open(p)
		if (err == nil) != (found == nil) {
			t.Fatalf("after %d writes: created %v, found %v", n, err, found)
		}
		if err == nil {
			return
		}
	}
}

// TestForgetPeer: the slot keeps the promise of a slot without owner.
func TestForgetPeer(t *testing.T) {
	disk := mdtest.NewImage(64 << 20)
	p := Location{disk, md.Internal, 64 << 20}
	sb, err := md.New(md.V09, md.DefaultShape(p.Placement, p.Capacity, 2))
	if err != nil {
		t.Fatal(err)
	}
	sb.EffectiveSize, sb.NodeID = 100000, 0
	for n := range sb.Peers {
		sb.Peers[n].BitmapUUID = 0xd0 // day 0
	}
	sb.Peers[1] = md.Peer{BitmapUUID: 5, Flags: md.PeerDeviceSeen, BitmapIndex: 1}
	f, err := Create(p, sb)
	if err != nil {
		t.Fatal(err)
	}
	b, err := f.LoadBitmap()
	if err != nil {
		t.Fatal(err)
	}
	b.Set(0, 10, 20)
	b.Set(1, 15, 17)
	if err := f.StoreBitmap(b); err != nil {
		t.Fatal(err)
	}
	if err := f.ForgetPeer(1); err != nil {
		t.Fatal(err)
	}
	f = open(t, p)
	if b, err = f.LoadBitmap(); err != nil {
		t.Fatal(err)
	}
	if r := f.Super.Peers[1]; r != (md.Peer{BitmapUUID: 0xd0, BitmapIndex: -1}) || b.Weight(1) != 10 || !b.Test(1, 10) {
		t.Errorf("record %+v, %d bits", r, b.Weight(1))
	}
	f.Super.AllocateSlot(1)
	f.Super.AllocateSlot(2)
	if err := f.ForgetPeer(1); err != nil { // no free slot to copy from
		t.Fatal(err)
	}
	if b, err = f.LoadBitmap(); err != nil || b.Weight(0) != uint64(b.Bits()) || b.Weight(1) != 10 {
		t.Errorf("%d and %d bits, %v", b.Weight(0), b.Weight(1), err)
	}
}

// TestRestoreSmaller: meta data whose agreed size does not fit the device are not written.
func TestRestoreSmaller(t *testing.T) {
	img, err := Parse(strings.NewReader(mdtest.Dump(t, "v09-int-64m-p3-restored")))
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int64{1 << 16, 4 << 20} {
		disk := mdtest.NewImage(size)
		if _, _, err := img.Restore(Location{disk, md.Internal, uint64(size)}); err == nil || !disk.Equal(mdtest.NewImage(size)) {
			t.Errorf("a device of %d bytes was written: %v", size, err)
		}
	}
	img.Super.EffectiveSize = 4096 // An administrator has shrunk the volume in the dump.
	p := Location{mdtest.NewImage(4 << 20), md.Internal, 4 << 20}
	if _, r, err := img.Restore(p); err != nil || open(t, p).Super.EffectiveSize != 4096 {
		t.Errorf("%+v, %v", r, err)
	}
}

// TestGoldenRestore: from the golden dumps come the golden images, but for the
// activity log, which drbdmeta leaves as it is.
func TestGoldenRestore(t *testing.T) {
	for _, name := range golden {
		if strings.HasPrefix(name, "v08") {
			continue // their dumps have lost the flags
		}
		img, err := Parse(strings.NewReader(mdtest.Dump(t, name)))
		if err != nil {
			t.Fatal(err)
		}
		p := place(t, name)
		want := open(t, p)
		img.Super.SetLayout(want.Layout)
		img.Super.ALExtents = want.Super.ALExtents // only a comment in the dump
		if img.Super != want.Super {
			t.Errorf("%s:\n%+v\n%+v", name, img.Super, want.Super)
		}
		p.Device = mdtest.NewImage(int64(p.Capacity))
		f, _, err := img.Restore(p)
		if err != nil {
			t.Fatal(err)
		}
		f.Super.ALExtents = want.Super.ALExtents
		if got, w := dump(t, f), dump(t, want); got != w {
			t.Errorf("%s: restored and dumped:\n%s", name, got)
		}
	}
}

// TestParseErrors: the line and what was expected there, in drbdmeta's words.
func TestParseErrors(t *testing.T) {
	text := mdtest.Dump(t, "v09-int-64m-p3-fresh")
	for _, c := range []struct{ old, new, want string }{
		{text, "", "Parse error in line 1: keyword 'version' expected, but end of file encountered"},
		{text, "hello world", "line 1: unknown token: hello ...\nParse error in line 1: keyword 'version' expected"},
		{"node-id", "nodeid", "line 12: unknown token: nodeid ...\nParse error in line 12: keyword 'node-id' expected"},
		{"peer[3]", "peer[40]", "Parse error in line 33: Slot 40 out of range"},
		{"peer[3]", "peer[2]", "Parse error in line 33: Peer slot 2 defined multiple times"},
		{"0x00000080", "0x80", "line 14: invalid hex number (only 8 or 16 hex digits accepted): 0x80 ...\nParse error in line 14: an 8-digit hex number expected"},
		{"max-peers 3", "max-peers @", "Parse error in line 6: number ([0-9], up to 20 digits) expected; got invalid input character '\\x40' [@]"},
		{"bitmap[0] {", "bitmap[0] { 5;", "Parse error in line 225: keyword 'times' expected, not ';'"},
		{"bitmap[0] {", "bitmap[0] { version;", "Parse error in line 225: repeat count, 16-digit hex number, or closing brace (}) expected, not 'version'"},
		{"bitmap[0] {", "bitmap[0] { -3 times 0xFFFFFFFFFFFFFFFF;", "Parse error in line 225: repeat count -3 is not positive"},
		{"bitmap[0] {", "bitmap[0] ;", "Parse error in line 225: opening brace ({) expected, not ';'"},
		{"bitmap[0] {", "bitmap[7] {", "Parse error in line 225: Expected peer slot 0 but found 7"},
		{"bm-byte-per-bit 4096", "bm-byte-per-bit 4097", "Invalid value for bm-byte-per-bit: value must be a power-of-two multiple of 4096"},
		{`"v09"`, `"v10"`, `version "v10" is not supported`},
		{`"v09"`, `"v09`, "short quoted string"},
		{"max-peers 3", "max-peers 99999999999999999999", "Parse error in line 6: "},
		{"# bits-set 0;", "again", "unknown token: again"},
	} {
		_, err := Parse(strings.NewReader(strings.Replace(text, c.old, c.new, 1)))
		var bad *ParseError
		if !errors.As(err, &bad) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: error %v, want %s", c.new, err, c.want)
		}
	}
}

// FuzzParse: any text gives an answer; what parses, restores, and its dump
// parses to the same.
func FuzzParse(f *testing.F) {
	for _, name := range golden {
		text := mdtest.Dump(f, name)
		f.Add(text)
		f.Add(text[:len(text)/2])
	}
	dumps, _ := filepath.Glob(filepath.Join(mdtest.Dir(), "*.dump.txt"))
	if len(dumps) == 0 {
		f.Fatal("no dumps")
	}
	f.Fuzz(func(t *testing.T, text string) {
		img, err := Parse(strings.NewReader(text))
		if err != nil {
			_, isRefused := errors.AsType[*md.Error](err)
			if _, ok := errors.AsType[*ParseError](err); !ok && !isRefused {
				t.Fatal(err)
			}
			return
		}
		if img.Super.Ring.Blocks() > 8192 || img.Super.EffectiveSize > 1<<24 {
			return
		}
		p := Location{mdtest.NewImage(1 << 30), md.Internal, 1 << 30}
		file, _, err := img.Restore(p)
		if err != nil {
			return
		}
		var b strings.Builder
		if err := file.Dump(&b); err != nil {
			t.Fatal(err)
		}
		again, err := Parse(strings.NewReader(b.String()))
		if err != nil {
			t.Fatalf("the dump of what was restored: %v", err)
		}
		again.Super.SetLayout(file.Layout)
		again.Super.ALExtents = file.Super.ALExtents
		if again.Super != file.Super {
			t.Fatalf("\n%+v\n%+v", again.Super, file.Super)
		}
	})
}

// TestWords reads a bitmap through the dump and through the bitmap package.
func TestWords(t *testing.T) {
	for slots := range uint32(5) {
		disk := mdtest.NewImage(2 << 30)
		p := Location{disk, md.Internal, 2 << 30}
		sb, err := md.New(md.V09, md.DefaultShape(p.Placement, p.Capacity, slots+1))
		if err != nil {
			t.Fatal(err)
		}
		sb.EffectiveSize = 4000000 // more than one chunk of words
		f, err := Create(p, sb)
		if err != nil {
			t.Fatal(err)
		}
		b, err := f.LoadBitmap()
		if err != nil {
			t.Fatal(err)
		}
		for s := range b.Slots() {
			for i := unit.Bit(s * 31); i < b.Bits(); i += 977 {
				b.Set(s, i, i+1)
			}
		}
		if err := f.StoreBitmap(b); err != nil {
			t.Fatal(err)
		}
		img, err := f.Image()
		if err != nil {
			t.Fatal(err)
		}
		for s := range b.Slots() {
			if err := compareWords(cursor{runs: img.Bitmaps[s]}, slotBytes(b, s)); err != nil {
				t.Fatalf("%d slots, slot %d: %v", slots+1, s, err)
			}
		}
	}
}

func compareWords(w cursor, want []byte) error {
	for i := range uint64(len(want) / 8) {
		v := w.next()
		for n := range 8 {
			if byte(v>>(8*n)) != want[int(i)*8+n] {
				return fmt.Errorf("word %d: %#x, want % x", i, v, want[i*8:i*8+8])
			}
		}
	}
	return nil
}

// TestMove: wherever the device grows to, bits and superblock are found again,
// and only once.
func TestMove(t *testing.T) {
	const small = 256 << 20
	for _, grown := range []uint64{small + 4096, small + 32768, small + 1<<20, small + 1<<20 + 512, 3 * small} {
		disk := mdtest.NewImage(small)
		p := Location{disk, md.Internal, small}
		sb, err := md.New(md.V09, md.DefaultShape(p.Placement, p.Capacity, 3))
		if err != nil {
			t.Fatal(err)
		}
		sb.EffectiveSize = 400000
		f, err := Create(p, sb)
		if err != nil {
			t.Fatal(err)
		}
		b, err := f.LoadBitmap()
		if err != nil {
			t.Fatal(err)
		}
		b.Set(0, 1, 3)
		b.Set(2, b.Bits()-70, b.Bits())
		if err := f.StoreBitmap(b); err != nil {
			t.Fatal(err)
		}
		was := dump(t, f)
		disk.Size = int64(grown)
		if _, err := f.Move(grown); err != nil {
			t.Fatal(err)
		}
		p.Capacity = grown
		moved := open(t, p)
		if got := dump(t, moved); bitmapsOf(got) != bitmapsOf(was) || moved.Super.EffectiveSize != sb.EffectiveSize {
			t.Errorf("%d bytes: %s", grown, got)
		}
		if _, err := Open(Location{disk, md.Internal, small}); err == nil {
			t.Errorf("%d bytes: the old meta data are still there", grown)
		}
	}
}

// TestMoveBeforeSize: bits count though no size was agreed yet, and nothing of the old meta
// data is left.
func TestMoveBeforeSize(t *testing.T) {
	const small, grown = 64 << 20, 65 << 20
	disk := mdtest.NewImage(small)
	p := Location{disk, md.FlexInternal, small}
	sb, err := md.New(md.V09, md.DefaultShape(p.Placement, p.Capacity, 4))
	if err != nil {
		t.Fatal(err)
	}
	f, err := Create(p, sb)
	if err != nil {
		t.Fatal(err)
	}
	first := []byte{'D'}
	if _, err := disk.WriteAt(first, int64(f.Layout.Bitmap)); err != nil {
		t.Fatal(err)
	}
	disk.Size = grown
	to, err := f.Move(grown)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := disk.ReadAt(first, int64(to.Layout.Bitmap)); err != nil || first[0] != 'D' {
		t.Errorf("the first byte of the bitmap is %x, %v", first, err)
	}
	old := make([]byte, f.Layout.Superblock+md.BlockSize-f.Layout.Bitmap)
	if _, err := disk.ReadAt(old, int64(f.Layout.Bitmap)); err != nil {
		t.Fatal(err)
	}
	if i := slices.IndexFunc(old, func(b byte) bool { return b != 0 }); i >= 0 {
		t.Errorf("byte %d of the old meta data is %x", i, old[i])
	}
}

func bitmapsOf(dump string) string { return dump[strings.Index(dump, "la-size-sect"):] }

// slotBytes returns the bits of a slot as little-endian words of 64 bits.
func slotBytes(b *bitmap.Bitmap, slot int) []byte {
	all := make([]byte, (b.Bits()+63)/64*8)
	for i := range b.Bits() {
		if b.Test(slot, i) {
			all[i/8] |= 1 << (i % 8)
		}
	}
	return all
}
