package engine

import "time"

// This file detects whether an engine is busy.

// busyMeter detects whether an engine is busy. It counts the completions of turns that follow each other closely. A few
// such completions mean nothing, because the pings of an idle engine cause them too. The threshold matters because each
// wait that is wrongly treated as busy wakes the monitor of Go's runtime about fifty times.
type busyMeter int

const (
	busyGap         = int64(5 * time.Millisecond) // The longest gap between two turns that counts as close.
	busyCompletions = 16
)

func (p *busyMeter) turned(gap int64, completions int) {
	if gap >= busyGap {
		*p = 0
	}
	*p = min(*p+busyMeter(completions), busyCompletions)
}

func (p *busyMeter) busy() bool { return *p == busyCompletions }
