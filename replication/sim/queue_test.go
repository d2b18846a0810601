package sim

import (
	"slices"
	"testing"
)

// Both queues give back what a sorted list and a plain list would, in any mix of pushes and pops.
func TestQueuesKeepTheirOrder(t *testing.T) {
	dice := Rand{1}
	var heap events
	var fifo messages
	var sorted []event
	var plain []int64
	for seq := range uint64(20000) {
		if len(sorted) == 0 || dice.Chance(0.51) {
			e := event{at: dice.Between(0, 30), seq: seq}
			heap.push(e)
			fifo.push(&message{at: int64(seq)})
			place := slices.IndexFunc(sorted, func(o event) bool { return o.at > e.at })
			if place < 0 {
				place = len(sorted)
			}
			sorted, plain = slices.Insert(sorted, place, e), append(plain, int64(seq))
			continue
		}
		if e, m := heap.pop(), fifo.pop(); e.seq != sorted[0].seq || m.at != plain[0] {
			t.Fatalf("step %d: got event %d and message %d, want %d and %d", seq, e.seq, m.at, sorted[0].seq, plain[0])
		}
		sorted, plain = sorted[1:], plain[1:]
		if len(heap) != len(sorted) || fifo.len() != len(plain) {
			t.Fatalf("step %d: the lengths are %d and %d, want %d", seq, len(heap), fifo.len(), len(plain))
		}
	}
}
