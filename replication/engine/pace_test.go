package engine

import "testing"

func TestPace(t *testing.T) {
	const soon, late = busyGap / 10, busyGap
	var p pace
	for i, turn := range []struct {
		gap         int64
		completions int
		busy        bool
	}{
		{late, 1, false}, {soon, 0, false}, {soon, 1, false}, {late, 1, false}, // a ping, and a signal
		{soon, 1, false}, {soon, 1, false}, {soon, 1, true}, {soon, 0, true}, {late, 0, false},
		{late, busyBatch, true}, {soon, 1, true}, {late, 1, false},
	} {
		if p.turned(turn.gap, turn.completions); p.busy() != turn.busy {
			t.Errorf("turn %d: busy is %v", i, p.busy())
		}
	}
}
