package engine

import "testing"

func TestClockRunsDuringASuspend(t *testing.T) {
	const second = int64(1e9)
	monotonic, wall, slept, asked := 5*second, 1000*second, 70*second, 0
	c := newBootClock(clocks{
		read:  func() (int64, int64) { return monotonic, wall },
		slept: func() int64 { asked++; return slept },
	})
	for _, step := range []struct {
		what               string
		runs, sleeps, sets int64
		asksKernel         bool
	}{
		{what: "the machine runs", runs: second},
		{what: "it is suspended", runs: 100, sleeps: 60 * second, asksKernel: true},
		{what: "it runs again", runs: second},
		{what: "its wall clock is set ahead", sets: 3600 * second, asksKernel: true},
		{what: "its wall clock is set back during a suspend", sleeps: 2 * second, sets: -7200 * second, asksKernel: true},
	} {
		before := c.now()
		monotonic, wall, slept, asked = monotonic+step.runs, wall+step.runs+step.sleeps+step.sets, slept+step.sleeps, 0
		if passed := c.now() - before; passed != step.runs+step.sleeps || (asked > 0) != step.asksKernel {
			t.Errorf("%s: %d ns have passed, want %d; the kernel was asked %d times", step.what, passed, step.runs+step.sleeps, asked)
		}
	}
}

func TestSystemClockGoesOn(t *testing.T) {
	c := newBootClock(systemClocks)
	first := c.now()
	c.wallAhead -= 10 * drift // The next reading asks the kernel.
	if next := c.now(); first <= 0 || next < first {
		t.Errorf("the clock has gone from %d to %d", first, next)
	}
}
