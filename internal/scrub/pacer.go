package scrub

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file decides when the next comparison, one read of the same range on all disks, may begin. The pacer keeps the
// rate that the options set, and asks the throttle of throttle.go how many comparisons the applications can bear.

const (
	// sampleEvery is how often the latencies are fetched from the engine at most.
	sampleEvery = 2 * time.Millisecond
	// wake is how long after a comparison a request may still be late because of it.
	wake = 2 * time.Millisecond
	// catchUp is how much lost time a scrub with a rate may make up for.
	catchUp = 100 * time.Millisecond
)

// pacer admits the comparisons of a job. The lowest offset goes first, so that the disks read in order and the position
// follows closely.
type pacer struct {
	latencies func(context.Context) (Latencies, error)

	mu      sync.Mutex
	volumes []Volume  // They have the rates.
	waiting []*waiter // In the order of their offsets.
	running int
	endedAt time.Time // When a comparison has ended last.
	dueAt   time.Time // When the rate allows the next comparison.

	throttle   throttle
	isSampling bool
	sampled    Latencies
	sampledAt  time.Time
}

// waiter is a comparison that has not begun.
type waiter struct {
	sector unit.Sector
	due    chan struct{} // Signals that this waiter is now the first, and may be able to begin.
}

func (p *pacer) takeRates(view *View) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.volumes = view.Volumes
}

// pace wraps copies, so that its comparisons wait for the pacer. A query for holes reads nothing, and does not wait.
func (p *pacer) pace(volume uint32, copies repair.Volume) repair.Volume {
	return func(ctx context.Context, r compare.Request, data []byte) (compare.Result, error) {
		if r.Kind != compare.Holes {
			if err := p.begin(ctx, volume, r); err != nil {
				return compare.Result{}, err
			}
			defer p.end()
		}
		return copies(ctx, r, data)
	}
}

func (p *pacer) begin(ctx context.Context, volume uint32, r compare.Request) error {
	w := &waiter{r.Sector, make(chan struct{}, 1)}
	p.mu.Lock()
	defer p.mu.Unlock()
	i, _ := slices.BinarySearchFunc(p.waiting, w, func(a, b *waiter) int { return cmp.Compare(a.sector, b.sector) })
	p.waiting = slices.Insert(p.waiting, i, w)
	defer func() {
		p.waiting = slices.DeleteFunc(p.waiting, func(x *waiter) bool { return x == w })
		p.wakeFirst()
	}()
	for ctx.Err() == nil {
		var again <-chan time.Time
		if p.waiting[0] == w {
			p.sample(ctx)
			now := time.Now()
			if p.admit(now, volume, r.Bytes) {
				return nil
			}
			again = time.After(min(max(p.dueAt.Sub(now), sampleEvery), catchUp))
		}
		p.mu.Unlock()
		select {
		case <-w.due:
		case <-again:
		case <-ctx.Done():
		}
		p.mu.Lock()
	}
	return ctx.Err()
}

func (p *pacer) wakeFirst() {
	if len(p.waiting) > 0 {
		select {
		case p.waiting[0].due <- struct{}{}:
		default:
		}
	}
}

// admit reports whether a comparison may begin now, and if so charges it to the rate.
func (p *pacer) admit(now time.Time, volume, bytes uint32) bool {
	if now.Before(p.dueAt) || p.running >= p.throttle.allowed(now) {
		return false
	}
	p.running++
	for _, v := range p.volumes {
		if v.Number != volume || v.Rate == 0 {
			continue
		}
		if now.Sub(p.dueAt) > catchUp {
			p.dueAt = now
		}
		p.dueAt = p.dueAt.Add(time.Duration(uint64(bytes) * uint64(time.Second) / v.Rate))
	}
	return true
}

func (p *pacer) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running--
	p.endedAt = time.Now()
	p.wakeFirst()
}

// sample gives the throttle the requests that were answered since the last sample. It releases p.mu while it asks the
// engine.
func (p *pacer) sample(ctx context.Context) {
	if p.isSampling || time.Since(p.sampledAt) < sampleEvery {
		return
	}
	p.isSampling = true
	p.mu.Unlock()
	counts, err := p.latencies(ctx)
	p.mu.Lock()
	p.isSampling = false
	if err != nil {
		return // The comparison is going to meet the same error.
	}
	now := time.Now()
	if !p.sampledAt.IsZero() {
		isDisturbed := p.running > 0 || p.endedAt.Add(wake).After(p.sampledAt)
		p.throttle.observe(counts.since(&p.sampled), isDisturbed, now, now.Sub(p.sampledAt))
	}
	p.sampled, p.sampledAt = counts, now
}
