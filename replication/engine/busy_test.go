package engine

import "testing"

func TestPace(t *testing.T) {
	const soon, late = busyGap / 10, busyGap
	var p busyMeter
	for i, turn := range []struct {
		gap         int64
		completions int
		busy        bool
	}{
		{late, 2, false}, {soon, 0, false}, {soon, 4, false}, {soon, 2, false}, {soon, 2, false}, // Pings, a lease, and a signal.
		{late, 4, false}, {soon, 4, false}, {soon, 4, false}, {soon, 4, true}, {soon, 0, true}, {late, 0, false},
		{late, busyCompletions, true}, {soon, 1, true}, {late, 1, false},
	} {
		p.turned(turn.gap, turn.completions)
		if p.busy() != turn.busy {
			t.Errorf("turn %d: busy is %v", i, p.busy())
		}
	}
}
