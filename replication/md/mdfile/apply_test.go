package mdfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// Extents get their bits in all slots, and no others do, whatever a bit stands for.
func TestMarkExtents(t *testing.T) {
	dev, err := os.Create(filepath.Join(t.TempDir(), "meta"))
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const slots, capacity = 3, 128 << 10
	check(dev.Truncate(capacity))
	extents := []unit.Extent{1, 2, 7, 8, 21}
	for s := md.DefaultShape(md.FlexExternal, capacity, slots); s.BytesPerBit <= 1<<20; s.BytesPerBit *= 2 {
		sb, err := md.New(md.V09, s)
		check(err)
		sb.EffectiveSize = unit.Extent(24).Sector()
		f, err := Create(Location{Device: dev, Placement: s.Placement, Capacity: capacity}, sb)
		check(err)
		newly, err := f.markExtents(extents)
		check(err)
		b, err := f.LoadBitmap()
		check(err)
		for slot := range slots {
			var got uint64
			for _, e := range extents {
				got += b.Clear(slot, unit.BitOf(e.Sector()), unit.BitOf((e + 1).Sector()))
			}
			if want := uint64(len(extents)) * uint64(unit.BitsPerExtent); got != want || newly != slots*want || b.Weight(slot) != 0 {
				t.Errorf("%d bytes per bit, slot %d: %d of %d blocks and %d others; %d were reported", s.BytesPerBit, slot, got, want, b.Weight(slot), newly)
			}
		}
	}
}
