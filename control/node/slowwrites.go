package node

import (
	"context"
	"fmt"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/replication"
)

// This file keeps a planned shutdown of the daemon from cutting off the writes that are in flight on a slow link or
// disk.

// At a planned shutdown the daemon drains the requests in flight. Those that it gives up on are issued again to the
// next daemon, which then recovers as it does after a crash. That takes far longer than a slow link or disk does.
const (
	drainStallTimeout = 2 * time.Second  // It gives up when nothing has moved for so long,
	maxDrainTime      = 10 * time.Second // or after so long in all. The peers of its other resources wait only 20 seconds for it.
)

// CheckSlowWrites returns an error if a peer needs more than half of maxDrainTime for the requests that it has now.
// I/O goes on meanwhile.
func (n *Node) CheckSlowWrites() error {
	end, all := time.Now().Add(maxDrainTime/2), n.resourceList()
	before := make([]*replication.Status, len(all))
	for i, r := range all {
		before[i] = r.status()
	}
	for i, r := range all {
		for owesAnswers(before[i], r.status()) {
			if time.Now().After(end) {
				return fmt.Errorf("a peer of %s needs more than %v for the writes under way, so the load has to fall first", r.name(), maxDrainTime/2)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	return nil
}

// owesAnswers reports whether a peer is still working on requests that it had before. Requests that are suspended do
// not count.
func owesAnswers(before, now *replication.Status) bool {
	for i := range min(len(before.Conns), len(now.Conns)) {
		was, is := before.Conns[i].Devices, now.Conns[i].Devices
		for k := range min(len(was), len(is)) {
			if is[k].Pending > 0 && is[k].Finished < was[k].Finished+was[k].Pending {
				return !now.SuspNoData && !now.SuspFencing && !now.SuspQuorum
			}
		}
	}
	return false
}

// awaitStall calls onStall when the requests in flight have made no progress for drainStallTimeout, unless ctx ends
// first.
func (r *resource) awaitStall(ctx context.Context, onStall func()) {
	for last := progressOf(r.status()); pause.For(ctx, drainStallTimeout) == nil; {
		now := progressOf(r.status())
		if now == last {
			onStall()
		}
		last = now
	}
}

// progress changes whenever our disk or a peer has done a request.
type progress struct{ atDisk, inFlight, finished uint64 }

func progressOf(s *replication.Status) (p progress) {
	for _, d := range s.Devices {
		p.atDisk += d.LowerPend
	}
	for _, c := range s.Conns {
		p.inFlight += c.APInFlight
		for _, d := range c.Devices {
			p.finished += d.Finished
		}
	}
	return p
}
