package sim

// These are upper limits on the lengths of queues and pools at any moment. The I/O that a resource has in flight is
// limited by its tags, by max-buffers and by the core's pool of peer requests. All other queues should stay short under
// any fault.
const (
	mostEvents  = 10000 // Scheduled events in the whole world.
	mostBuffers = 8192  // Buffers that a node holds for data from its peer.
	mostBusy    = 4096  // Ranges that are being written or resynced.
	mostWaiting = 64    // Entries in each of a node's other queues.
)

// watchBounds has the world check its queues and pools after every 64th event.
func (w *World) watchBounds() {
	w.probe = func() {
		if w.Events%64 == 0 {
			w.checkBounds()
		}
	}
}

// checkBounds fails the run if a queue or a pool has grown beyond its limit.
func (w *World) checkBounds() {
	w.atMost("events", -1, len(w.queue), mostEvents)
	for _, n := range w.Nodes {
		if n.Core == nil {
			continue
		}
		b := n.Core.Backlog()
		w.atMost("buffers", int(n.ID), len(n.bufs), mostBuffers)
		w.atMost("busy ranges", int(n.ID), b.Busy, mostBusy)
		w.atMost("commands without an answer", int(n.ID), len(n.replies), mostWaiting)
		w.atMost("meta-data jobs", int(n.ID), b.Meta, mostWaiting)
		w.atMost("bitmap pages to be written", int(n.ID), b.Evict, mostWaiting)
		w.atMost("commands that wait for requests", int(n.ID), b.Waiters, mostWaiting)
		w.atMost("changes that the peer is to agree to", int(n.ID), b.Changes, mostWaiting)
		w.atMost("steps that wait for a ping", int(n.ID), b.Pings, mostWaiting)
		w.atMost("writes that overtook an ack", int(n.ID), b.Early, mostWaiting)
	}
}

func (w *World) atMost(what string, node int, n, most int) {
	if n > most {
		w.failf("node %d: %d %s\n%s", node, n, what, w.Dump())
	}
}
