package scrub

import (
	"context"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/mend"
	"github.com/urbd/urbd/internal/mend/look"
)

// This file says when the next look may begin: it keeps the rate that the options set, and gives way to applications.

const (
	// sampleEvery is how often the latencies are fetched from the engine at most.
	sampleEvery = 2 * time.Millisecond
	// wake is for how long after a look a request may still be late because of it.
	wake = 2 * time.Millisecond
	// catchUp is how much lost time a scrub with a rate may make up for.
	catchUp = 100 * time.Millisecond
)

// pacer lets the looks of a job begin.
type pacer struct {
	latencies func(context.Context) (Latencies, error)
	freed     chan struct{} // A look has ended.

	// The look that is next has the turn, and with it these fields.
	turn      chan struct{}
	courtesy  courtesy
	sampled   Latencies
	sampledAt time.Time
	dueAt     time.Time // When the rate allows the next look.

	mu      sync.Mutex
	volumes []Volume // They have the rates.
	running int
	endedAt time.Time // When a look has ended last.
}

func newPacer(latencies func(context.Context) (Latencies, error)) *pacer {
	return &pacer{latencies: latencies, freed: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
}

func (p *pacer) takeRates(view *View) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.volumes = view.Volumes
}

// pace returns copies whose looks wait for the pacer. A look for holes reads nothing, and does not wait.
func (p *pacer) pace(volume uint32, copies mend.Volume) mend.Volume {
	return func(ctx context.Context, r look.Request, data []byte) (look.Result, error) {
		if r.Kind != look.Holes {
			if err := p.begin(ctx, volume, r.Bytes); err != nil {
				return look.Result{}, err
			}
			defer p.end()
		}
		return copies(ctx, r, data)
	}
}

func (p *pacer) begin(ctx context.Context, volume, bytes uint32) error {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		p.sample(ctx)
		now := time.Now()
		if p.admit(now, volume, bytes) {
			return nil
		}
		select {
		case <-p.freed:
		case <-time.After(min(max(p.dueAt.Sub(now), sampleEvery), catchUp)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (p *pacer) admit(now time.Time, volume, bytes uint32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Before(p.dueAt) || p.running >= p.courtesy.allowed(now) {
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
	p.running--
	p.endedAt = time.Now()
	p.mu.Unlock()
	select {
	case p.freed <- struct{}{}:
	default:
	}
}

// sample shows courtesy the requests that were answered since the last sample.
func (p *pacer) sample(ctx context.Context) {
	if time.Since(p.sampledAt) < sampleEvery {
		return
	}
	counts, err := p.latencies(ctx)
	if err != nil {
		return // The look is going to meet the same error.
	}
	p.mu.Lock()
	isDisturbed := p.running > 0 || p.endedAt.Add(wake).After(p.sampledAt)
	p.mu.Unlock()
	now := time.Now()
	if !p.sampledAt.IsZero() {
		p.courtesy.observe(counts.since(&p.sampled), isDisturbed, now, now.Sub(p.sampledAt))
	}
	p.sampled, p.sampledAt = counts, now
}
