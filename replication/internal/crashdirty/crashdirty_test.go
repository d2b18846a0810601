package crashdirty

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

const crashed = md.PrimaryInd | md.Consistent

type bitmap []bool

func (b bitmap) next(from unit.Bit, want bool) unit.Bit {
	for int(from) < len(b) && b[from] != want {
		from++
	}
	return from
}

func (b bitmap) NextSet(from unit.Bit) unit.Bit   { return b.next(from, true) }
func (b bitmap) NextClear(from unit.Bit) unit.Bit { return b.next(from, false) }

func (b bitmap) Count(first, end unit.Bit) (n uint64) {
	for _, isSet := range b[first:end] {
		if isSet {
			n++
		}
	}
	return n
}

func (b bitmap) set(first, end unit.Bit, to bool) {
	for i := first; i < end; i++ {
		b[i] = to
	}
}

func found(f md.Flags, b bitmap) *Marks {
	m := AtAttach(f)
	m.Find(0, b, unit.Bit(len(b)), false)
	return &m
}

func TestWhichExtentsAreCrashDirty(t *testing.T) {
	const e = extentBits
	b := make(bitmap, 8*e+10)
	b.set(0, 2*e+5, true)       // Two extents of the log, and a write behind them.
	b.set(3*e+900, 4*e, true)   // A resync was interrupted here.
	b.set(5*e, 6*e-1, true)     // A write beside that resync has cleared the last block.
	b.set(6*e+9, 6*e+300, true) // The node has written this while its peer was away.
	b.set(8*e, 8*e+10, true)    // The last extent is short.
	m := found(crashed, b)
	for i, want := range []bool{true, true, false, true, false, true, false, false, true} {
		if at := unit.Bit(i)*e + 9; m.Has(0, at, at+1) != want {
			t.Errorf("extent %d is a guess: %v", i, !want)
		}
	}
	if found(md.Consistent, b).Any(0) {
		t.Error("a disk has guesses without a crash")
	}
	m.Forget(0)
	if m.Any(0) {
		t.Error("the guesses are not forgotten")
	}
}

// A peer that has merged our bitmap into its own would otherwise name all our crash-dirty blocks as written.
func TestPeersBitmapCountsUntilOursIsShared(t *testing.T) {
	b := make(bitmap, extentBits)
	b.set(0, extentBits, true)
	shared := found(crashed, b)
	shared.Share()
	for name, m := range map[string]*Marks{"sent": shared, "attached before": found(md.CrashedPrimary|md.Consistent, b), "a target before": found(md.PrimaryInd, b)} {
		m.MarkedByPeer(0, 0, extentBits)
		if !m.Has(0, 7, 8) {
			t.Errorf("%s: the peer's bitmap has ended a guess", name)
		}
	}
	m := found(crashed, b)
	m.MarkedByPeer(0, 7, 8)
	if m.Has(0, 7, 8) || !m.Has(0, 7, 9) {
		t.Error("the first bitmap of the survivor does not end just its own block")
	}
}

func TestAgainstASliceOfBits(t *testing.T) {
	const bits = 6 * extentBits
	rapid.Check(t, func(t *rapid.T) {
		model := make(bitmap, bits)
		for first := unit.Bit(0); first < bits; first += extentBits {
			model.set(first, first+extentBits, rapid.Bool().Draw(t, "is in the log"))
		}
		m, wasCrashDirty := found(crashed, model), slices.Clone(model)
		for range 20 {
			first := unit.Bit(rapid.IntRange(0, int(bits)-1).Draw(t, "first"))
			end := min(first+unit.Bit(rapid.IntRange(1, 1500).Draw(t, "blocks")), bits)
			if rapid.Bool().Draw(t, "is written") {
				m.Written(0, first, end)
				model.set(first, end, false)
			}
			if rapid.Bool().Draw(t, "is unverified") && m.Any(0) {
				m.AddExtents(0, first, end)
				for at := first - first%extentBits; at < end; at += extentBits {
					if !wasCrashDirty[at] {
						model.set(at, at+extentBits, true)
					}
					wasCrashDirty[at] = true
				}
			}
			if m.Has(0, first, end) != (model.Count(first, end) > 0) {
				t.Fatalf("blocks %d to %d", first, end)
			}
		}
		for bit := range bits {
			if m.Has(0, bit, bit+1) != model[bit] {
				t.Fatalf("block %d", bit)
			}
		}
	})
}

func TestBitsWithoutAGenerationOutlastTheFlagsOfACrash(t *testing.T) {
	b := make(bitmap, 2*extentBits)
	b.set(0, extentBits, true)
	for flags, want := range map[md.Flags]bool{md.Consistent: true, 0: false} { // A target has no generation for its bits either.
		m := AtAttach(flags)
		m.Find(0, b, unit.Bit(len(b)), true)
		if m.Has(0, 5, 6) != want {
			t.Errorf("with the flags %v the block is a guess: %v", flags, !want)
		}
	}
}
