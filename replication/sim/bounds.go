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

// bounds fails the life if a queue or a pool has grown beyond its limit.
func (s *Story) bounds() {
	s.atMost("events", -1, len(s.queue), mostEvents)
	for _, n := range s.Nodes {
		if n.Core == nil {
			continue
		}
		b := n.Core.Backlog()
		s.atMost("buffers", int(n.ID), len(n.bufs), mostBuffers)
		s.atMost("busy ranges", int(n.ID), b.Busy, mostBusy)
		s.atMost("commands without an answer", int(n.ID), len(n.replies), mostWaiting)
		s.atMost("meta-data jobs", int(n.ID), b.Meta, mostWaiting)
		s.atMost("bitmap pages to be written", int(n.ID), b.Evict, mostWaiting)
		s.atMost("commands that wait for requests", int(n.ID), b.Waiters, mostWaiting)
		s.atMost("changes that the peer is to agree to", int(n.ID), b.Changes, mostWaiting)
		s.atMost("steps that wait for a ping", int(n.ID), b.Pings, mostWaiting)
		s.atMost("writes that overtook an ack", int(n.ID), b.Early, mostWaiting)
	}
}

func (s *Story) atMost(what string, node int, n, most int) {
	if n > most {
		s.failf("node %d: %d %s\n%s", node, n, what, s.Dump())
	}
}
