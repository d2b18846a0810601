package sumcrash

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// ImagesPerLife is how often a life crashes.
const ImagesPerLife = 20

// Report is what has come of a life.
type Report struct {
	Failure string // It is empty if the judges have found nothing.
	Cover   map[string]int
}

// faults are the probabilities of what goes wrong.
type faults struct {
	read, misread, write, flush, corruption float64
	atOnce                                  float64 // An operation ends before Issue returns.
}

type life struct {
	Report
	dice *rand.Rand
	log  func(string)
	now  int64

	disk   disk
	flying []*flight
	faults faults
	meta   mdfile.Location

	firstCapacity uint64 // The disk may shrink to so many bytes.
	end           uint64 // Requests stay below this block.
	movingTo      *checksum.Plan

	peers     []peer
	isFinal   bool // No disk that is away can have a better copy.
	questions []*question
	told      checksum.Request // The range of a call of ServedUnverified, until its read has ended.

	mayLoseEpoch bool // The next attach has a cause to draw a new epoch.

	plan   checksum.Plan
	guard  *checksum.Guard
	memory *memory

	places, used []uint64 // The first block of each place, and all blocks of places in order.
	place        uint64
	wanders      float64 // The probability that a request goes to another place.
	isLoaded     bool    // The end of a request may start another one.
	requests     []*request
	lastID       uint64
	lastValue    uint64
	lastResult   checksum.Result
	lastMem      []byte

	known                 map[uint64]*knowledge
	mayBeHinted           map[uint64]bool // By the number of the page.
	mayLabelBeOld         bool            // The last write of the label has failed.
	wasToldOfBackfill     bool
	errors, areaWrites    int
	mayFail               []uint64 // These blocks of the last second read may fail their sums.
	hadErrors             bool     // The disk has failed an operation of this Guard, or misread its sums.
	isStopping, isStopped bool
	untoldFlushes         int // So many failed flushes of the Guard have not led to FlushFailed.
	settling              int
	sumsSeen              map[uint64]checksum.Sum // A Lookup has brought a sum for these blocks.
	regionsOf05           []uint64                // The first blocks of those that release 0.5 has written.
	buffer                [blockBytes]byte
}

// Live lives the life of a seed. If log is set, it gets a line for each step.
func Live(seed uint64, log func(string)) Report {
	l := newLife(seed, log)
	l.Failure = l.attempt(func() {
		l.create()
		for range ImagesPerLife {
			l.run()
			l.crash()
		}
		l.backfillAll()
	})
	return l.Report
}

func newLife(seed uint64, log func(string)) *life {
	dice := rand.New(rand.NewPCG(seed, 0x5035))
	return &life{Cover: map[string]int{}, dice: dice, log: log, now: 1e9, disk: disk{dice: dice, blocks: map[uint64]*block{}},
		known: map[uint64]*knowledge{}, mayBeHinted: map[uint64]bool{}, sumsSeen: map[uint64]checksum.Sum{}}
}

// attempt runs a story, and returns what the judges have found.
func (l *life) attempt(story func()) (found string) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			found = string(r)
		default:
			found = fmt.Sprintf("panic: %v\n%s", r, debug.Stack())
		}
	}()
	story()
	return ""
}

type failure string

func failf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

func (l *life) chance(p float64) bool { return p > 0 && l.dice.Float64() < p }

// run attaches the disk, and gives it work.
func (l *life) run() {
	l.drawFaults()
	l.attach()
	if l.chance(0.4) { // The daemon does so after each attach.
		l.start(l.lessonOf(l.place))
		l.drain()
	}
	l.isLoaded = true
	depth := 1 << l.dice.IntN(6)
	for range 20 << l.dice.IntN(6) {
		l.now += l.dice.Int64N(1e6)
		switch k := l.dice.IntN(200); {
		case k == 0:
			l.pause()
		case k == 1:
			l.settle()
		case k < 5:
			l.skipToTimer()
		case k == 5 && l.chance(0.2):
			l.scan()
		case k == 6 && l.chance(0.1):
			l.move()
		case k < 9:
			l.launch(&checksum.IO{Kind: checksum.Flush}).isPastGuard = true
		case k < 60 && len(l.requests) < depth, !l.hasWork():
			l.startAny()
		case l.chance(l.faults.corruption):
			l.corrupt()
		default:
			l.work()
		}
		l.tick()
	}
	l.isLoaded = false
	if l.chance(0.3) {
		l.pause()
	}
}

// scan has one request at a time done, at one place after the other, as a scrub or a backup does. Then comes a request
// that needs most of the least memory.
func (l *life) scan() {
	wasLoaded := l.isLoaded
	l.isLoaded = false
	kind := []checksum.Kind{checksum.Read, checksum.Write, checksum.Forget}[l.dice.IntN(3)]
	for _, first := range l.places {
		l.ask(checksum.Request{Kind: kind, Off: first * blockBytes, Bytes: blockBytes})
	}
	size := min(checksum.MostBytes, l.end*blockBytes)
	l.ask(checksum.Request{Kind: checksum.Lookup, Off: l.dice.Uint64N(l.end-size/blockBytes+1) * blockBytes, Bytes: uint32(size)})
	l.isLoaded = wasLoaded
}

// skipToTimer lets the time pass until the Guard's next timer, although the disk may have work.
func (l *life) skipToTimer() {
	l.now = max(l.now, l.guard.NextTimer())
}

func (l *life) drawFaults() {
	some := func(p float64) float64 { return []float64{0, 0, p / 5, p}[l.dice.IntN(4)] }
	l.faults.read, l.faults.misread, l.faults.write, l.faults.flush, l.faults.atOnce = some(0.1), some(0.1), some(0.1), some(0.5), some(0.5)
	if l.chance(0.4) {
		l.faults = faultsOf(l.faults.corruption, l.faults.atOnce)
	}
	l.wanders = []float64{0.1, 0.5, 1}[l.dice.IntN(3)]
}

// tick tells the Guard the time if that is due, and checks what holds between any two steps.
func (l *life) tick() {
	if due := l.guard.NextTimer(); due != 0 && due <= l.now {
		l.tracef("tick")
		l.guard.Tick()
	}
	if len(l.flying) == 0 && len(l.memory.given) < l.memory.limit {
		for _, r := range l.requests {
			if len(l.questions) > 0 && r.Kind != checksum.Read && r.Kind != checksum.Backfill && r.Kind != checksum.BackfillPage {
				failf("request %d waits for a peer", r.ID)
			}
		}
	}
	if !l.hasWork() && len(l.requests)+l.settling > 0 {
		failf("%d requests and %d calls of Settle or Stop wait, and the disk has nothing to do", len(l.requests), l.settling)
	}
	if l.untoldFlushes > 0 {
		failf("a flush of the Guard has failed, and its host has not heard of that")
	}
}

// drain lets all requests and all I/O end.
func (l *life) drain() {
	for steps := 0; l.hasWork(); steps++ {
		l.work()
		if steps > 1e6 {
			failf("the Guard's I/O does not end")
		}
	}
	l.tick()
}

func (l *life) settle() {
	l.tracef("Settle")
	l.settling++
	l.guard.Settle(func() { l.settling-- })
}

// pause lets the requests end, and has all sums stored: by Settle as before a detach, or by the time alone.
func (l *life) pause() {
	wasLoaded, faults := l.isLoaded, l.faults
	l.isLoaded = false
	if l.chance(0.8) {
		l.faults = faultsOf(faults.corruption, faults.atOnce)
	}
	isOpening := func(f *flight) bool { return f.IsOwn && f.FUA } // An opening outlasts a request that has failed.
	for ; len(l.requests) > 0 || l.movingTo != nil || slices.ContainsFunc(l.flying, isOpening); l.tick() {
		l.work()
	}
	errors, isSurveyed, closes := l.errors, l.chance(0.8), true
	if isSurveyed {
		l.surveyOpenRegions()
	}
	switch {
	case l.chance(0.6):
		l.settleAll()
	case l.chance(0.5):
		l.idle()
	default:
		l.pass(mostUnstored)
		closes = false
	}
	open := l.guard.Stats().OpenRegions
	l.drain()
	if errors == l.errors {
		l.disk.flushAll()
		l.noteStored()
		if closes && open > 0 {
			failf("%d regions stay open, although nothing changes them", open)
		}
		if closes && isSurveyed && !l.mayLabelBeOld && slices.ContainsFunc(l.used, l.label()) {
			failf("the label has an open region, although nothing changes it")
		}
	}
	l.isLoaded, l.faults = wasLoaded, faults
}

func faultsOf(corruption, atOnce float64) faults {
	return faults{corruption: corruption, atOnce: atOnce}
}

// settleAll waits for a Settle. That has to end a Relearn, and to close its region too.
func (l *life) settleAll() {
	if l.chance(0.2) && len(l.memory.given)+2 < l.memory.limit {
		l.start(l.lessonOf(l.place))
	}
	l.settle()
	for l.tick(); l.settling > 0; l.tick() {
		l.work()
	}
}

// surveyOpenRegions has the Guard read the regions that a crash or an error keeps open until then.
func (l *life) surveyOpenRegions() {
	l.drain() // The label may be about to change.
	for first, isOpen := uint64(0), l.label(); first*blockBytes < l.plan.Start; first += regionBlocks {
		if isOpen(first) {
			l.ask(checksum.Request{Kind: checksum.Survey, Off: first * blockBytes})
		}
	}
}

// These are how long the sums of a fast disk stay in memory alone, and how long a region stays open after its last change.
const (
	mostUnstored = 95e9
	mostOpen     = 600e9 + mostUnstored
)

// pass lets time pass.
func (l *life) pass(ns int64) {
	l.drain()
	end := l.now + ns
	for due := l.guard.NextTimer(); due != 0 && due <= end; due = l.guard.NextTimer() {
		l.now = max(l.now, due)
		l.tick()
		l.drain()
	}
}

// idle lets time pass in which others need the memory.
func (l *life) idle() {
	l.tracef("idle")
	l.memory.limit = checksum.LeastBlocks
	l.pass(mostOpen)
	if l.guard.Stats().OpenRegions > 0 {
		return
	}
	for round := 0; l.memory.Surplus() > 0; round++ {
		if round == 5 || l.guard.NextTimer() == 0 {
			failf("the Guard keeps %d blocks that others need", l.memory.Surplus())
		}
		l.now = max(l.now, l.guard.NextTimer())
		l.tick()
	}
}

var kindNames = map[checksum.Kind]string{
	checksum.Read: "read", checksum.Examine: "examine", checksum.Vouch: "vouch", checksum.Backfill: "learn", checksum.FindHole: "find hole", checksum.Write: "write",
	checksum.Discard: "discard", checksum.WriteZeroes: "write zeroes", checksum.Clear: "clear", checksum.Flush: "flush",
	checksum.Lookup: "look up", checksum.Forget: "forget", checksum.Survey: "survey", checksum.BackfillPage: "relearn", checksum.Probe: "probe",
	checksum.ReadAhead: "read ahead",
}

func (l *life) tracef(format string, args ...any) {
	if l.log != nil {
		l.log(fmt.Sprintf(format, args...))
	}
}

// described is an operation in the trace. Its text is made only if there is a trace.
type described struct {
	*checksum.Request
	area checksum.Area
}

func (l *life) describe(f *flight) described { return described{&f.Request, l.plan.Area} }

func describeRange(r *checksum.Request) described { return described{Request: r} }

func (d described) String() string {
	text := fmt.Sprintf("%s block %g+%g", kindNames[d.Kind], float64(d.Off)/blockBytes, float64(d.Bytes)/blockBytes)
	if n := (d.Off - d.area.Start) / blockBytes; d.area.Start > 0 && d.Off >= d.area.Start {
		text = fmt.Sprintf("%s sums of region %d, page %d", kindNames[d.Kind], n/indexSpacing, int(n%indexSpacing)-1)
	}
	return fmt.Sprintf("%s, FUA %v", text, d.FUA)
}

func (l *life) usedRegions() (regions []uint64) {
	for _, n := range l.used {
		regions = append(regions, n/regionBlocks)
	}
	return slices.Compact(regions)
}
