package replication

import (
	"fmt"
	"slices"
	"testing"
)

// spindle is a disk that does one thing at a time, below a flushPredictor. As in Linux, a write with FUA is a write and
// then a flush, and all who wait while a flush is under way share the next one. An application's flush is that of a
// peer, which first waits for the writes that were sent before it.
type spindle struct {
	flushPredictor
	write, flush int64

	now      int64
	queue    []step
	waiting  []func() // They wait for a flush that is not queued yet.
	flushing bool
	cached   bool // A write without FUA was answered since the last flush of the application.
}

type step struct {
	takes int64
	then  func()
}

func (s *spindle) submit(op Op, then func()) {
	r := &Request{op: op, start: s.now}
	r.fua = s.predictsFlush(r)
	answer := func() {
		s.cached = s.cached || op == OpWrite && !r.fua
		s.answered(r, s.now)
		then()
	}
	switch {
	case op == OpFlush && !s.cached:
		answer()
	case op == OpFlush:
		s.cached = false
		s.queue = append(s.queue, step{0, func() { s.awaitFlush(answer) }})
	case r.fua:
		s.queue = append(s.queue, step{s.write, func() { s.awaitFlush(answer) }})
	default:
		s.queue = append(s.queue, step{s.write, answer})
	}
}

func (s *spindle) awaitFlush(then func()) {
	s.waiting = append(s.waiting, then)
	s.queueFlush()
}

func (s *spindle) queueFlush() {
	if s.flushing || len(s.waiting) == 0 {
		return
	}
	served := s.waiting
	s.waiting, s.flushing = nil, true
	s.queue = append(s.queue, step{s.flush, func() {
		s.flushing = false
		s.queueFlush()
		for _, then := range served {
			then()
		}
	}})
}

func (s *spindle) keepWriting() { s.submit(OpWrite, s.keepWriting) }

// commits makes so many commits of a write and a flush, and returns their average time.
func (s *spindle) commits(n int64) int64 {
	began := s.now
	for range n {
		isDone := false
		s.submit(OpWrite, func() { s.submit(OpFlush, func() { isDone = true }) })
		for !isDone {
			next := s.queue[0]
			s.queue = slices.Delete(s.queue, 0, 1)
			s.now += next.takes
			next.then()
		}
	}
	return (s.now - began) / n
}

// Without FUA such a commit waits for the writes of all the others three times: behind them, for their end, and with
// its flush.
func TestCommitsBesideWritersOnASpinningDisk(t *testing.T) {
	const write, flush = 6e6, 8e6
	for _, writers := range []int64{4, 12, 32} {
		for _, earlier := range []string{"nothing", "lone commits", "a quicker disk"} {
			t.Run(fmt.Sprint(writers, " after ", earlier), func(t *testing.T) {
				s := &spindle{write: write, flush: flush, now: 1}
				if earlier == "lone commits" {
					s.commits(20)
				}
				for range writers {
					s.keepWriting()
				}
				if earlier == "a quicker disk" {
					s.write, s.flush = write/100, flush/8
					s.commits(20)
					s.write, s.flush = write, flush
				}
				s.commits(12)
				for _, n := range []int64{12, 600} {
					if took, most := s.commits(n), ((writers+1)*write+2*flush)*5/4; took > most {
						t.Errorf("%d commits take %d ms each, and not at most %d", n, took/1e6, most/1e6)
					}
				}
			})
		}
	}
}
