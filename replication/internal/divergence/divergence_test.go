package divergence

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/unit"
)

var alice, bob = nodes.Of(0), nodes.Of(1)

func TestAgainstASliceOfBits(t *testing.T) {
	const bits = 4 * extentBits
	rapid.Check(t, func(t *rapid.T) {
		var p Divergence
		p.Begin(bob, Moment{Generation: 7})
		isChanged := make([]bool, bits)
		for range 8 {
			first := unit.Bit(rapid.IntRange(0, int(bits)-1).Draw(t, "first"))
			end := min(first+unit.Bit(rapid.IntRange(0, 1500).Draw(t, "blocks")), bits)
			p.Change(first, end)
			for bit := first; bit < end; bit++ {
				isChanged[bit] = true
			}
		}
		for bit := range bits {
			if p.IsUnchanged(bob, bit) == isChanged[bit] || p.IsUnchanged(alice, bit) {
				t.Fatalf("block %d", bit)
			}
		}
	})
}

func TestAChangeIsNeverForgotten(t *testing.T) {
	var p Divergence
	p.Begin(bob, Moment{Generation: 7})
	p.Change(3, 4)
	p.Begin(alice, Moment{Generation: 7})
	if p.IsUnchanged(bob, 3) || !p.IsUnchanged(bob, 4) {
		t.Error("a second divergence in the same generation has replaced the first")
	}
	p.Begin(alice, Moment{Generation: 8})
	if p.IsUnchanged(bob, 3) || !p.IsUnchanged(alice, 3) {
		t.Error("a divergence in another generation speaks for the earlier one")
	}
	p.Change(0, (maxExtents+1)*extentBits)
	if p.IsKnown() {
		t.Error("a divergence outlasts more changes than it can remember")
	}
}
