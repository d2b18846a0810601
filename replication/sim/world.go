package sim

import (
	"fmt"
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// World is a cluster with its clock. Everything that happens is an event in
// one queue; events at the same time happen in the order of their creation.
type World struct {
	rng    Rand
	now    int64 // ns
	seq    uint64
	queue  events
	Nodes  []*Node
	links  []*link
	losses *losses // It is nil unless the network loses segments.
	oracle *Oracle
	truths *truths // instead of it where there may be two Primaries

	lines []string // the last trace lines, a ring
	at    int
	Log   func(line string) // every trace line, if set

	moved          func(*Node, *replication.Transition) // is told of each change of state, if set
	answering      func(*Volume, *operation, []uint64)  // sees each answer and its data before the oracle, if set
	voting         func(*Volume, []byte)                // sees each vote before it is on stable storage, if set
	received       func(*Node, *wire.Packet)            // is told of each packet that a node has taken, if set
	garble         func([]byte)                         // may change each packet without a payload before it is decoded, if set
	intercept      func(*stream) bool                   // may keep back the packet that is about to arrive on a stream, if set
	delayVote      func(*Node, func())                  // decides when the write of a vote ends, and calls the function then, if set
	probe          func()                               // looks at every moment, if set
	Events         uint64                               // handled so far
	digest         digest
	requests       int    // of applications
	changes        uint64 // of states
	cacheDoubtedAt int64  // When a machine last lost its power, or a flush last failed.
	localFlush     bool
	journal        bool
	reports        bool // The cores report each state, as in a daemon. That slows a life down, so only some do.
	migrating      bool // two nodes of a cluster are meant to be Primary: a flush is of its own node's writes
	quiet          bool // nobody reads the trace
	policies       bool // after-split-brain policies decide too
	Cover          Coverage
	names          namer

	reserve *tinyReserve // the memory of the bitmaps, if they are short of it

	// As in the daemon, the memory of an event and of a packet is used again after the core has taken it.
	event  replication.Event
	packet wire.Packet
	heads  [][]byte // Free buffers for encoded packets.
}

// New makes an empty world.
func New(seed uint64) *World {
	return &World{rng: Rand{seed}, now: 1e9, oracle: newOracle(), lines: make([]string, 400), Cover: Coverage{}, localFlush: localFlush(seed), journal: journal(seed),
		reports: seed%4 == 0, names: namer{map[wire.Code]string{}, map[transitionKind]string{}}}
}

// Rand is a generator of pseudo-random numbers (splitmix64).
type Rand struct{ state uint64 }

// Uint64 returns 64 random bits.
func (r *Rand) Uint64() uint64 {
	r.state += 0x9e3779b97f4a7c15
	z := r.state
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// Intn returns a number in [0, n).
func (r *Rand) Intn(n int) int { return int(r.Uint64() % uint64(n)) }

// Between returns a number in [lo, hi].
func (r *Rand) Between(lo, hi int64) int64 { return lo + int64(r.Uint64()%uint64(hi-lo+1)) }

// Chance tells whether something of probability p happens.
func (r *Rand) Chance(p float64) bool { return float64(r.Uint64()>>11)/(1<<53) < p }

// grain is the resolution of the clock: what falls into one grain may be one
// batch of an engine.
const grain = 10_000

// after has f called in d ns.
func (w *World) after(d int64, f func()) { w.atTime(w.now+max(d, 0), f) }

func (w *World) atTime(at int64, f func()) {
	w.seq++
	w.queue.push(event{(max(at, w.now) + grain - 1) / grain * grain, w.seq, f})
}

// Now returns the time in ns.
func (w *World) Now() int64 { return w.now }

// step handles one event. It returns false if there is none before end.
func (w *World) step(end int64) bool {
	if len(w.queue) == 0 || w.queue[0].at > w.now || w.rng.Chance(0.3) {
		for _, n := range w.Nodes {
			n.ready() // the engines come round
		}
	}
	if len(w.queue) == 0 || w.queue[0].at > end {
		w.now = max(w.now, end)
		return false
	}
	e := w.queue.pop()
	w.now = e.at
	w.Events++
	e.f()
	if w.probe != nil {
		w.probe()
	}
	return true
}

// Run lets d ns pass.
func (w *World) Run(d int64) {
	for end := w.now + d; w.step(end); {
	}
}

// Until runs until cond holds, at most d ns; it tells whether it does.
func (w *World) Until(d int64, cond func() bool) bool {
	for end := w.now + d; !cond(); {
		if !w.step(end) {
			return cond()
		}
	}
	return true
}

// Failure is what the simulator found.
type Failure struct {
	What  string
	Trace []string // what happened before, oldest first
}

func (f *Failure) Error() string {
	return f.What + "\n\t" + strings.Join(f.Trace, "\n\t")
}

func (w *World) failf(format string, args ...any) {
	panic(&Failure{What: fmt.Sprintf(format, args...)})
}

// tracef notes a line.
func (w *World) tracef(format string, args ...any) {
	if w.quiet {
		return // a failure is lived again, with the trace
	}
	line := fmt.Sprintf("%10.5f ", float64(w.now-1e9)/1e9) + fmt.Sprintf(format, args...)
	w.lines[w.at%len(w.lines)] = line
	w.at++
	if w.Log != nil {
		w.Log(line)
	}
}

// Trace returns the last lines, oldest first.
func (w *World) Trace() []string {
	if w.at <= len(w.lines) {
		return w.lines[:w.at]
	}
	i := w.at % len(w.lines)
	return append(append([]string{}, w.lines[i:]...), w.lines[:i]...)
}

// Coverage counts what happened, by name.
type Coverage map[string]int
