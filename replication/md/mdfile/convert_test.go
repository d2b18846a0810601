package mdfile

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication/md"
)

// A conversion that writes a new bitmap never leaves the disk without its generation, or with a bit less.
func TestInterruptedRewrite(t *testing.T) {
	for _, from := range []md.Version{md.V08, md.V09} {
		prepare := func() *File {
			f := withMarkedPeer(t, from, map[md.Version]uint32{md.V08: 1, md.V09: 5}[from])
			f.Super.EffectiveSize /= 2
			if err := f.Store(); err != nil {
				t.Fatal(err)
			}
			return f
		}
		old := prepare().Super
		sb := old.ToV09(farPeer)
		if from == md.V09 {
			sb, _ = old.ToV08(0, true) // Force accepts every loss.
		}
		sb.Ring.Stripes = 2
		interruptEverywhere(t, prepare, func(p Location) error {
			_, err := open(t, p).Rewrite(sb, true)
			return err
		}, func(p Location, isDone bool) error {
			f, err := Open(p)
			if err != nil {
				return err
			}
			if f.Super.CurrentUUID != old.CurrentUUID || isDone && f.Super.Version == from {
				return errors.New("the superblock is neither the old nor the new one")
			}
			return checkMark(f)
		})
	}
}

func TestResampledSlotMarksTheSameBytes(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	isSet := func(s Slot, bit uint64) bool { return s.count(bit+1) > s.count(bit) }
	for range 300 {
		var slot Slot
		for range rnd.IntN(6) {
			slot.add(1+rnd.Uint64N(3), []uint64{0, ^uint64(0), 1 << rnd.IntN(64), rnd.Uint64()}[rnd.IntN(4)])
		}
		from, to := uint64(1)<<rnd.IntN(5), uint64(1)<<rnd.IntN(5)
		size := rnd.Uint64N(700 * from)
		want := make([]bool, size/to+130)
		for at := range size {
			want[at/to] = want[at/to] || isSet(slot, at/from)
		}
		got := slot.resampled(size, from, to)
		for bit := range want {
			if isSet(got, uint64(bit)) != want[bit] {
				t.Fatalf("%x of %d bytes, from %d to %d bytes per bit: bit %d is wrong in %x", slot, size, from, to, bit, got)
			}
		}
	}
}
