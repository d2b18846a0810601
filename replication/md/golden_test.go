package md

import (
	"bytes"
	"testing"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md/mdtest"
)

// places says with which placement the golden images were made.
func placeOf(name string) Placement {
	if bytes.Contains([]byte(name), []byte("flexext")) {
		return FlexExternal
	}
	return Internal
}

func decodeImage(t testing.TB, name string) (Superblock, Layout, *mdtest.Image) {
	t.Helper()
	m := mdtest.Load(t, name)
	at, err := Locate(placeOf(name), uint64(m.Size))
	if err != nil {
		t.Fatal(err)
	}
	sb, err := Decode(m.At(int64(at), BlockSize))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	l, err := sb.CheckPlace(placeOf(name), uint64(m.Size))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return sb, l, m
}

// TestGoldenSuperblocks: what drbdmeta and the kernels wrote decodes and encodes
// to the same bytes.
func TestGoldenSuperblocks(t *testing.T) {
	for _, name := range mdtest.Names {
		sb, l, m := decodeImage(t, name)
		got := bytes.Repeat([]byte{0xa5}, BlockSize)
		sb.Encode(got)
		if want := m.At(int64(l.Superblock), BlockSize); !bytes.Equal(got, want) {
			t.Errorf("%s: encoded superblock differs at byte %#x", name, firstDiff(got, want))
		}
	}
}

func firstDiff(a, b []byte) int {
	for i := range a {
		if a[i] != b[i] {
			return i
		}
	}
	return -1
}

// TestGoldenApply replays the crash images and compares with what drbdmeta
// apply-al made of them, everything included.
func TestGoldenApply(t *testing.T) {
	for name, marked := range map[string]uint64{ // newly set bits, as drbdmeta reported
		"v08-int-512m-kernel-primary":              268 << 20,
		"v09-int-512m-p3-kernel-primary":           96 << 20,
		"v09-int-64m-p2-stripes2x4-kernel-primary": 96 << 20,
	} {
		sb, l, m := decodeImage(t, name)
		b := bitmap.New(sb.Bits(), int(sb.MaxPeers), nil)
		for p := range b.Pages() {
			b.DecodePage(p, m.At(int64(l.Bitmap)+int64(p)*bitmap.PageSize, bitmap.PageSize))
		}
		r, err := actlog.Replay(m.At(int64(l.AL), int(l.ALBytes)), sb.Ring)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		newly := Apply(b, r.Extents)
		if got := (newly*4096 + 1<<19) >> 20; got != marked>>20 {
			t.Errorf("%s: marked %d MiB, drbdmeta %d", name, got, marked>>20)
		}
		store(t, m, &sb, l, b)
		if !m.Equal(mdtest.Load(t, name+"-applied")) {
			t.Errorf("%s: the image differs from what drbdmeta made", name)
		}
	}
}

// store writes bitmap, ring and superblock as after an apply-al.
func store(t *testing.T, m *mdtest.Image, sb *Superblock, l Layout, b *bitmap.Bitmap) {
	t.Helper()
	write := func(at uint64, p []byte) {
		if _, err := m.WriteAt(p, int64(at)); err != nil {
			t.Fatal(err)
		}
	}
	block := make([]byte, BlockSize)
	for p, ok := b.NextDirty(0); ok; p, ok = b.NextDirty(p + 1) {
		b.EncodePage(p, block)
		write(l.Bitmap+uint64(p)*BlockSize, block)
	}
	for i := range sb.Ring.Blocks() {
		actlog.Seq{}.EncodeInitialised(block)
		write(l.AL+uint64(i)*BlockSize, block)
	}
	sb.Flags |= ALClean
	sb.Members = 0 // drbdmeta 9.22 does not know the field
	sb.Encode(block)
	write(l.Superblock, block)
}
