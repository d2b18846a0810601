package engine

import (
	"slices"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/ublk/uring"
)

// This file is the engine's loop, which runs on the engine's own thread. Each turn runs what other goroutines have
// posted, fires the timers, carries out the core's effects until there are none, and then sleeps in io_uring until
// something completes. The handler of a completion fills in an event and calls step, which gives it to the core.

// turn is one round of the loop. It does all pending work, waits for completions, and dispatches them.
func (e *Engine) turn() {
	e.stats.Turns++
	e.giveBackIdleMemory()
	e.checkDisks()
	if e.strandedCheckAt != 0 && e.strandedCheckAt <= e.now {
		e.checkForStranded()
	}
	e.box.drain()
	if e.views != nil {
		e.views.step()
	}
	e.tickChecksums()
	e.tick()
	e.settle()
	e.refresh()
	e.wait()
	before := e.now
	e.now = e.cfg.Now()
	e.busyMeter.turned(e.now-before, e.ring.Dispatch())
}

// tick gives the core an EvTick if its timer is due.
func (e *Engine) tick() {
	if next := e.core.NextTimer(); next != 0 && next <= e.now {
		e.event(replication.EvTick)
		e.step()
	}
}

// wait hands everything to the kernel and sleeps until something completes, a
// command comes, or the core's next timer is due.
func (e *Engine) wait() {
	e.waker.Sleep()
	timeout := e.timeout()
	if e.box.pending() || e.finished() {
		e.waker.Awake()
		timeout = 0
	}
	w := uring.Wait{Sure: e.lockstep.awaits, Timeout: timeout, Busy: e.busyMeter.busy()}
	for _, x := range e.idlers {
		w.Sure += x.Idle()
	}
	err := e.ring.SubmitAndWaitBeyond(w)
	e.waker.Awake()
	if err != nil {
		panic(err)
	}
}

// listIdlers rebuilds the list of idlers after a link or queue has come or gone.
func (e *Engine) listIdlers() {
	clear(e.idlers)
	e.idlers = e.idlers[:0]
	for _, c := range e.peers {
		if c.link != nil {
			e.idlers = append(e.idlers, c.link)
		}
	}
	for _, v := range e.vols {
		if q, ok := v.queue.(idler); ok {
			e.idlers = append(e.idlers, q)
		}
	}
}

func (e *Engine) timeout() time.Duration {
	next := e.core.NextTimer()
	if at := e.strandedCheckAt; at != 0 && (next == 0 || at < next) {
		next = at
	}
	if s := e.views; s != nil && (next == 0 || s.checkAt < next) {
		next = s.checkAt
	}
	for _, v := range e.vols {
		for _, at := range [...]int64{v.giveBackAt(), v.hangAt(), v.checksumsAt()} {
			if at != 0 && (next == 0 || at < next) {
				next = at
			}
		}
	}
	if next == 0 {
		return -1
	}
	return time.Duration(max(next-e.now, 0))
}

// event resets the engine's event for the next step. The caller fills in the fields that belong to its kind.
func (e *Engine) event(kind replication.EventKind) *replication.Event {
	e.ev = replication.Event{Kind: kind, Now: e.now}
	return &e.ev
}

// step gives the engine's event to the core. While effects are being started the event is kept for later,
// because the effects are valid only until the next step.
func (e *Engine) step() {
	if e.starting {
		e.ev.Digest = slices.Clone(e.ev.Digest) // The next digest overwrites e.scratch.
		e.later = append(e.later, e.ev)
		return
	}
	e.stats.Steps++
	e.core.Step(&e.ev)
}

// settle asks the core for effects and starts them, until there are no more.
func (e *Engine) settle() {
	for {
		if e.stats.Steps == e.settled { // The core has had no event: only a header or a part of a payload has arrived.
			e.lockstep.awaits = 0
		} else {
			e.settled = e.stats.Steps
			e.carryOut(e.core.Ready())
		}
		if len(e.later) == 0 && !e.updateGates() {
			return
		}
		for i := range e.later {
			e.stats.Steps++
			e.core.Step(&e.later[i])
		}
		clear(e.later)
		e.later = e.later[:0]
	}
}

// carryOut starts the core's effects, unless the engine is stopping after a hand-over to the next daemon. The core
// takes that stop for the loss of all peers. It would fail requests that the next engine can serve, begin a generation,
// or fence a healthy peer. Such an engine therefore ends as if it had been killed, and only notes a flush that fails
// meanwhile.
func (e *Engine) carryOut(fx *replication.Effects) {
	switch {
	case !e.stopping || !e.handsOver:
		e.noteForSuccessor(fx)
		e.start(fx)
	case e.cfg.RequestJournal != nil:
		e.cfg.RequestJournal.noteSuspectCaches(fx.Caches)
	}
}

// noteForSuccessor writes into the journal what applications see of the volumes, and what is known of the disks'
// caches. It runs before any request is completed, and any packet is sent, that depends on this.
func (e *Engine) noteForSuccessor(fx *replication.Effects) {
	n := e.cfg.RequestJournal
	if n == nil {
		return
	}
	n.noteSuspectCaches(fx.Caches)
	shown := 0
	for {
		vol, is, ok := e.core.Shown(shown)
		if !ok {
			break
		}
		n.noteShown(shown, vol, is)
		shown++
	}
	switch {
	case shown == e.shown:
	case shown == 0:
		n.noteDemotion()
	default:
		n.clearShownFrom(shown)
	}
	e.shown = shown
	for i, x := range fx.Caches { // A cache is marked as trusted last, when the journal has the consequences of the suspicion.
		if x.Trusted && !slices.Contains(fx.Caches[i:], replication.CacheNote{Vol: x.Vol}) {
			n.noteCache(x)
		}
	}
}

// updateGates pauses or resumes each link's data stream as the core asks, and reports whether that led to
// new events.
func (e *Engine) updateGates() bool {
	before := e.stats.Steps
	for _, c := range e.peers {
		if c.link != nil {
			c.gate(e.core.CanReceive(c.idx))
		}
	}
	return e.stats.Steps != before
}

// stop begins the end of the engine.
func (e *Engine) stop() {
	e.stopping, e.lockstep.awaits = true, 0
	e.views.fail(nil, errViewOutlived)
	for _, v := range e.vols {
		v.hang.commandTimeout = detachTimeout
	}
	for _, c := range e.peers {
		c.end(replication.ConnDrop, "the engine stops")
	}
}

// finished tells whether a stopping engine has nothing left to wait for.
func (e *Engine) finished() bool { return e.stopping && e.quiet() }

// quiet reports whether no dialer, link or disk operation is left to wait for.
func (e *Engine) quiet() bool {
	if e.dialing > 0 {
		return false
	}
	for _, c := range e.peers {
		if c.link != nil {
			return false
		}
	}
	for _, v := range e.vols {
		if v.disk != nil && v.disk.InFlight() > 0 && !v.lost() {
			return false
		}
	}
	return true
}
