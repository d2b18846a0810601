package engine

import "time"

// pace tells whether an engine is busy. It counts turns in a row that came soon: one or two
// mean nothing, a signal of Go's runtime makes them of an idle engine.
type pace uint8

const (
	busyGap   = int64(5 * time.Millisecond) // between turns, at most
	busyTurns = 3
	busyBatch = 4 // completions of one turn that show it at once
)

func (p *pace) turned(gap int64, completions int) {
	switch {
	case completions >= busyBatch:
		*p = busyTurns
	case gap < busyGap:
		*p = min(*p+1, busyTurns)
	default:
		*p = 0
	}
}

func (p *pace) busy() bool { return *p == busyTurns }
