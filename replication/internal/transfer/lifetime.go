package transfer

import (
	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/unit"
)

// This file has what the two kinds of transfer, a resync and a verify, have in common. Lifetime lets a late answer find
// out that its transfer is over. pace limits the requests: each tick of 100 ms grants a credit of sectors that may be
// requested.

// Lifetime lets requests and callbacks check whether their transfer is still running.
type Lifetime struct {
	hasEnded bool
	isActive bool
}

// HasEnded reports whether the transfer is over.
func (l *Lifetime) HasEnded() bool { return l.hasEnded }

// IsActive reports whether the transfer asks for blocks, or serves them.
func (l *Lifetime) IsActive() bool { return l.isActive }

func (l *Lifetime) mustHaveEnded() {
	if !l.hasEnded {
		panic("transfer: one starts before the last has ended")
	}
}

func (l *Lifetime) mustBeActive() {
	if !l.isActive {
		panic("transfer: a block is asked for while the transfer is not active")
	}
}

// Span is a range of sectors.
type Span struct{ From, End unit.Sector }

func (s Span) overlaps(o Span) bool { return s.From < o.End && s.End > o.From }

func (s Span) blocks() uint64 { return uint64(unit.BitsFor(s.End) - unit.BitOf(s.From)) }

// pace gives a transfer a credit of sectors in each tick.
type pace struct {
	total      uint64 // The blocks that were left at the start.
	started    int64
	nextTick   int64
	arrived    uint64 // Sectors that have arrived since the last tick.
	credit     int64  // Sectors that may still be requested in this tick.
	controller syncrate.Controller
	speed      syncrate.Meter
}

func newPace(total uint64, now int64) pace {
	p := pace{total: total, started: now, nextTick: now}
	p.controller.Init()
	p.speed.Start(now, total)
	return p
}

// NextTick returns the time at which the next tick is due.
func (p *pace) NextTick() int64 { return p.nextTick }

func (p *pace) tick(now int64, left uint64) {
	p.speed.Mark(now, left)
	p.nextTick = now + syncrate.Tick
}

// Control is what DRBD's rate controller needs for a tick.
type Control struct {
	Options syncrate.Options
	Asked   uint64 // Sectors that were requested and have not arrived.
	Room    int64  // Sectors that max-buffers still allows.
	IsInUse bool   // Applications are at work on this node.
}

// control lets DRBD's controller set the credit. If all earlier requests were answered within the tick, the link can
// deliver more, and the cautious controller would need minutes to find out how much. The credit is then at least
// doubled, unless applications use this node. The source throttles for its own applications.
func (p *pace) control(c *Control) {
	in, least := int64(p.arrived), int64(0)
	if c.Asked == 0 && !c.IsInUse {
		least = 2 * in
	}
	p.arrived, p.credit = 0, min(c.Room, p.controller.Next(&c.Options, in, int64(c.Asked), least))
}

// unlimited is the credit of a tick without a limit, in sectors.
const unlimited = 1 << 60

// allow sets the credit of a tick if the configuration names no rate. limit is in KiB/s, and 0 means none.
func (p *pace) allow(limit uint32) {
	p.controller.Want, p.arrived = p.arrived*10/2, 0
	if limit == 0 {
		p.credit = unlimited
		return
	}
	p.controller.Want = uint64(limit)
	p.credit = min(p.credit, 0) + max(syncrate.PerTick(limit), 1)
}

// HasCredit reports whether this tick allows another request.
func (p *pace) HasCredit() bool { return p.credit > 0 }

// Arrived counts the sectors of an answer for the next tick.
func (p *pace) Arrived(n unit.Sector) { p.arrived += uint64(n) }

// Progress is how far a transfer has got. It counts in blocks of the bitmap.
type Progress struct {
	Total, Failed, Equal uint64
	Started, Paused      int64
	Want, Rate           uint64 // The rate that is aimed at, and that of the last seconds, in KiB/s.
	Remaining            int64  // The time left, or -1 while it is not known.
}

func (p *pace) progress(now int64, left uint64) Progress {
	rate, remaining := p.speed.Rate(now, left)
	return Progress{Total: p.total, Started: p.started, Want: p.controller.Want, Rate: rate, Remaining: remaining}
}
