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
	now    int64 // now is the time in ns.
	seq    uint64
	queue  events
	Nodes  []*Node
	links  []*link
	losses *losses  // losses is nil unless the network loses segments.
	jobs   []func() // Each of these ends the coroutine of a job.
	oracle *Oracle
	order  writeOrder
	truths *truths // truths replaces oracle in pair runs in which each node has its own oracle.

	alwaysKeepsSums bool  // No disk with checksums is attached without them.
	sumDice         *Rand // It is nil unless disks keep checksums.

	repairsBadSectors bool // The daemons have bad sectors repaired.
	raisesFalseAlarms bool // Some equal blocks have different digests; see falsealarm.go.
	findsEqualBlocks  bool // A digest has been wrong, so a verify may have found blocks that are equal.

	lines []string // lines is a ring buffer of the last trace lines.
	at    int
	Log   func(line string) // Log, if set, is called with every trace line.

	// The following functions are optional hooks.
	moved        func(*Node, *replication.Transition) // moved is called for each state change.
	answering    func(*Volume, *operation, []uint64)  // answering sees each answer before the oracle does.
	voting       func(*Volume, []byte)                // voting sees each vote before it is stable.
	received     func(*Node, *wire.Packet)            // received sees each packet before the core does.
	garble       func([]byte)                         // garble may alter an encoded packet without a payload.
	intercept    func(*stream) bool                   // intercept may hold back a stream's next packet.
	delayVote    func(*Node, func())                  // delayVote ends a vote's write by calling its argument.
	probe        func()                               // probe is called after every event.
	Events       uint64                               // Events counts the events handled so far.
	digest       digest
	requests     int    // requests counts the requests of applications.
	changes      uint64 // changes counts the state changes of all nodes.
	localFlush   bool
	keepsNoVotes bool // No node has a place for votes.
	journal      bool
	reports      bool // The cores report each state, as in a daemon. That is slow, so only some runs do it.
	migrating    bool // Two nodes of a cluster are meant to be Primary. A flush covers its own node's writes.
	quiet        bool // No trace is recorded.
	policies     bool // After-split-brain policies may decide a handshake.
	Cover        Coverage
	names        namer

	largeRanges bool // Some discards and writes of zeroes in a pair are so large that they take turns.

	reserve *tinyReserve // reserve, if set, supplies the memory of the bitmaps.

	// As in the daemon, the memory of an event and of a packet is used again after the core has taken it.
	event  replication.Event
	packet wire.Packet
	heads  [][]byte // Free buffers for encoded packets.
}

// New makes an empty world.
func New(seed uint64) *World {
	return &World{rng: Rand{seed}, now: 1e9, oracle: newOracle(), lines: make([]string, 400), Cover: Coverage{}, localFlush: localFlush(seed), journal: journal(seed),
		reports: seed%4 == 0, largeRanges: seed%23 == 17, names: namer{map[wire.Code]string{}, map[transitionKind]string{}}}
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

// grain is the resolution of the clock, in ns. An engine may handle the events within one grain as one batch.
const grain = 10_000

// after has f called in d ns.
func (w *World) after(d int64, f func()) { w.atTime(w.now+max(d, 0), f) }

func (w *World) atTime(at int64, f func()) {
	w.seq++
	w.queue.push(event{(max(at, w.now) + grain - 1) / grain * grain, w.seq, f})
}

// step handles one event. It returns false if there is none before end.
func (w *World) step(end int64) bool {
	if len(w.queue) == 0 || w.queue[0].at > w.now || w.rng.Chance(0.3) {
		for _, n := range w.Nodes {
			n.ready() // Each engine ends its batch of events.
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

// Until runs the world until cond holds, but for at most d ns. It reports whether cond holds.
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
	Trace []string // Trace has the lines that led up to the failure, the oldest first.
}

func (f *Failure) Error() string {
	return f.What + "\n\t" + strings.Join(f.Trace, "\n\t")
}

func (w *World) failf(format string, args ...any) {
	panic(&Failure{What: fmt.Sprintf(format, args...)})
}

// tracef adds a line to the trace.
func (w *World) tracef(format string, args ...any) {
	if w.quiet {
		return // A run that fails is run again with the trace on.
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
