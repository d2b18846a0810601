package bitmap

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/unit"
)

// A disk that gets the dirty pages of a folded bitmap has a plain one with fewer bits.
func TestFolded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		per := unit.Bit(1) << rapid.IntRange(1, 8).Draw(t, "fold")
		slots := rapid.SampledFrom([]int{1, 3, 31}).Draw(t, "slots")
		upTo := func(n unit.Bit) unit.Bit { return n - unit.Bit(rapid.Uint64Range(0, uint64(n)).Draw(t, "less")) }
		most := 70000 / unit.Bit(slots) * per
		b := NewFolded(upTo(most), slots, uint32(per)*unit.BlockSize, nil)
		var disk [3][PageSize]byte
		for range 8 {
			slot, end := rapid.IntRange(0, slots-1).Draw(t, "slot"), upTo(b.Bits())
			switch first := upTo(end); rapid.IntRange(0, 3).Draw(t, "step") {
			case 0:
				b.Clear(slot, first, end)
			case 1:
				b.Resize(upTo(most), nil, slot == 0)
			default:
				b.Set(slot, first, end)
				from, to := b.PagesOf(first, end)
				for p := range b.Pages() {
					if b.DirtySet(p) && (p < from || p >= to) {
						t.Fatalf("page %d is not among [%d, %d)", p, from, to)
					}
				}
			}
			for p, ok := b.NextDirty(0); ok; p, ok = b.NextDirty(p) {
				b.BeginWrite(p, disk[p][:])
				b.EndWrite(p, true)
			}
		}
		compareFolded(t, b, per, disk[:])
	})
}

func compareFolded(t *rapid.T, b *Bitmap, per unit.Bit, disk [][PageSize]byte) {
	plain, back := New((b.bits+per-1)/per, b.slots, nil), NewFolded(b.bits, b.slots, uint32(per)*unit.BlockSize, nil)
	for p := range back.Pages() {
		back.DecodePage(p, disk[p][:])
	}
	for slot := range b.slots {
		for i := range plain.bits {
			first, end, want := i*per, min((i+1)*per, b.bits), unit.Bit(0)
			if b.Count(slot, first, end) > 0 {
				plain.Set(slot, i, i+1)
				want = end - first
			}
			if got := back.Count(slot, first, end); got != uint64(want) {
				t.Fatalf("slot %d, bit %d: %d blocks were read back, want %d", slot, i, got, want)
			}
		}
	}
	if _, dirty := back.NextDirty(0); dirty || b.Pages() != plain.Pages() {
		t.Fatalf("%d pages, want %d; dirty after reading: %v", b.Pages(), plain.Pages(), dirty)
	}
	want := make([]byte, PageSize)
	for p := range plain.Pages() {
		plain.EncodePage(p, want)
		if !bytes.Equal(want, disk[p][:]) {
			t.Fatalf("page %d differs", p)
		}
	}
}
