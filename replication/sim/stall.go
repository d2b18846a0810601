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

// stallSomeStream holds up a stream before half of the troubles, if the run has stalls. It prefers the data stream,
// because a connection does not outlast a long stall of its pings.
func (s *clusterRun) stallSomeStream() {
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

// losses decides which segments a lossy network loses.
type losses struct {
	dice  Rand
	share float64
}

func lossesOf(o Options) *losses {
	if !o.Lossy {
		return nil
	}
	l := &losses{dice: Rand{o.Seed ^ 0x1055}}
	l.share = []float64{0.005, 0.02, 0.08}[l.dice.Intn(3)]
	return l
}

// retransmitSometimes holds up the stream if a lossy network loses the packet that is being sent. The delay is that of
// a fast retransmit or of TCP's shortest timeout, so the connection survives.
func (s *stream) retransmitSometimes() {
	w := s.from.l.w
	if l := w.losses; l != nil && l.dice.Chance(l.share) {
		w.Cover["a stream stalls"]++
		s.last = max(s.last, w.now+[]int64{2e6, 20e6, 200e6}[l.dice.Intn(3)])
	}
}
