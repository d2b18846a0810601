package sim

import "github.com/urbd/urbd/transport/wire"

// This file holds up one stream of a connection while the other goes on, as TCP does after it has lost segments.
// A node then acts on a peer's acks and votes while it still has that peer's old state, or the other way round.

// stall keeps what a node sends to another on one stream from arriving for d nanoseconds.
func (w *World) stall(from, to *Node, which wire.Stream, d int64) {
	for _, p := range from.peers {
		if p.node == to && p.end != nil {
			w.tracef("the %v stream from n%d to n%d stalls for %d ms", which, from.ID, to.ID, d/1e6)
			w.Cover["a stream stalls"]++
			out := &p.end.out[streamIndex(which)]
			out.last = max(out.last, w.now+d)
		}
	}
}

// stallSomeStream holds up a stream before half of the troubles, if the life has stalls. It prefers the data stream,
// because a connection does not outlast a long stall of its pings.
func (s *saga) stallSomeStream() {
	if !s.hasStalls || s.dice.Chance(0.5) {
		return
	}
	from, which := s.anyNode(), wire.Data
	if s.dice.Chance(0.25) {
		which = wire.Control
	}
	to, lasts := s.other(from), []int64{Second / 50, Second / 3, 2 * Second, 5 * Second}[s.dice.Intn(4)]
	s.stall(from, to, which, lasts)
	s.stalledUntil = max(s.stalledUntil, s.now+lasts)
}
