package mdfile

import (
	"errors"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// The power fails before each write and each sync, with several ways to tear what is not stable.
func TestCoarsen_PowerCuts(t *testing.T) {
	const factor = 4
	c := slotCase{"three slots", md.Internal, 256 << 20, 256 << 20, 255<<20 + 4096, 3, 3, true}
	for _, survives := range []func(sector int64) bool{
		func(int64) bool { return true },
		func(int64) bool { return false },
		func(s int64) bool { return s%8 == 0 },
		func(s int64) bool { return s%8 != 0 },
	} {
		for steps, err := 0, errBroken; err != nil; steps++ {
			disk, was, bits := c.build(t)
			if _, err = c.find(t, &cutting{Image: disk, steps: steps, survives: survives}).Coarsen(factor * unit.BlockSize); err != nil && !errors.Is(err, errBroken) {
				t.Fatal(err)
			}
			f := c.find(t, disk)
			was.Super.BytesPerBit = f.Super.BytesPerBit
			c.check(t, disk, f, was, bits, false)
			if err != nil {
				continue
			}
			if f.Layout.MaxData <= was.Layout.MaxData {
				t.Errorf("there is room for %d sectors, as before", f.Layout.MaxData)
			}
			for slot, got := 0, loadBits(t, f); slot < got.Slots(); slot++ {
				for first := unit.Bit(0); first+factor <= got.Bits(); first += factor {
					isDue := false
					for bit := first; bit < first+factor; bit++ {
						isDue = isDue || bits.Test(slot, bit)
					}
					if got.Test(slot, first) != isDue {
						t.Fatalf("slot %d, bit %d is not %v", slot, first, isDue)
					}
				}
			}
		}
	}
}
