package node

import (
	"slices"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
)

// This file holds events back while a block device is adapted to a new size that came from a peer. A program that waits
// for the connection, as wait-connect does, then finds a device of the new size. Otherwise it might find the old
// device, or no device.

// maxEventDelay is how long events wait for a block device at most.
const maxEventDelay = 5 * time.Second

// heldEvents has the reports that listeners have not been told of yet. The publisher's mu guards it.
type heldEvents struct {
	reports []engine.Report
	timer   *time.Timer // It is nil unless events are being held.
	// commands counts the running commands that change the resource. No events are held while a command runs, because a
	// command reports its result only when the block devices have the right size.
	commands int
}

// holdsBack keeps a report for later, and reports whether it has done so. The publisher's mu is held.
func (r *resource) holdsBack(report engine.Report) bool {
	h := &r.published.held
	if h.timer == nil && h.commands == 0 && slices.ContainsFunc(report.States, r.resizesASecondary) {
		h.timer = time.AfterFunc(maxEventDelay, r.releaseEvents)
		r.reconcileSoon()
	}
	if h.timer != nil {
		h.reports = append(h.reports, report)
	}
	return h.timer != nil
}

// resizesASecondary reports whether a volume of a Secondary has another size in s than listeners know.
func (r *resource) resizesASecondary(s *replication.Status) bool {
	for _, was := range r.published.status.Devices {
		for _, is := range s.Devices {
			if is.Vol == was.Vol && is.Size != was.Size && min(is.Size, was.Size) != 0 {
				return s.Role != state.Primary
			}
		}
	}
	return false
}

// holdsEvents reports whether events are waiting for a block device.
func (r *resource) holdsEvents() bool {
	r.n.publisher.mu.Lock()
	defer r.n.publisher.mu.Unlock()
	return r.published.held.timer != nil
}

// releaseEvents publishes what has been held back.
func (r *resource) releaseEvents() {
	r.n.publisher.mu.Lock()
	defer r.n.publisher.mu.Unlock()
	r.releaseEventsLocked()
}

func (r *resource) releaseEventsLocked() {
	h := &r.published.held
	if h.timer == nil {
		return
	}
	h.timer.Stop()
	for _, report := range h.reports {
		r.publishReport(report)
	}
	h.timer, h.reports = nil, nil
	r.n.publisher.changed(r.name())
}

// holdNoEvents publishes what has been held back, and holds nothing until done is called.
func (r *resource) holdNoEvents() (done func()) {
	count := func(by int) {
		r.n.publisher.mu.Lock()
		defer r.n.publisher.mu.Unlock()
		r.releaseEventsLocked()
		r.published.held.commands += by
	}
	count(1)
	return func() { count(-1) }
}
