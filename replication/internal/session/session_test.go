package session

import "testing"

const (
	start  = 1e9
	second = 1e9
)

var options = PingOptions{Interval: 10 * second, Timeout: second / 2, Resolves: true}

func answer(t *testing.T, s *Session, now int64) (pingAgain bool) {
	t.Helper()
	s.HeardOnControl(now)
	pingAgain, err := s.PingAnswered()
	if err != nil {
		t.Fatal(err)
	}
	return pingAgain
}

func TestEndIsFinal(t *testing.T) {
	s := Begin(start)
	s.ConflictReported(start, 1)
	s.AgreeToEnd()
	s.Ping(start, false)
	s.Await(func() {})
	answer(t, s, start)
	s.End()
	s.Ping(start, false)
	s.Await(func() {})
	if !s.HasEnded() || s.NextWaiter() != nil || s.Waiters() != 0 || s.AnswerDue(options, false) != 0 || s.ConflictSince() != 0 || s.Lead(start, options) != 0 {
		t.Errorf("an ended session has work left: %+v", s)
	}
	if !s.IsEndAgreed() || !s.ReportEnd() || s.ReportEnd() || None().ReportEnd() {
		t.Error("the end is not reported exactly once, or its agreement is forgotten")
	}
}

// A waiter needs the answer to a ping of its own, also from a peer that gets one ping at a time.
func TestWaiterNeedsAFreshRoundTrip(t *testing.T) {
	for _, merges := range []bool{false, true} {
		s := Begin(start)
		s.Ping(start, merges)
		if send := s.Ping(start+1, merges); send == merges {
			t.Errorf("merges %v: the second ping is sent: %v", merges, send)
		}
		s.Await(func() {})
		if again := answer(t, s, start+2); again != merges || s.NextWaiter() != nil {
			t.Errorf("merges %v: the first answer has ended the wait, or asks for a ping: %v", merges, again)
		} else if again {
			s.Ping(start+2, merges)
		}
		answer(t, s, start+3)
		if s.NextWaiter() == nil || s.NextWaiter() != nil {
			t.Errorf("merges %v: the waiter is not returned exactly once", merges)
		}
		if _, err := s.PingAnswered(); err == nil {
			t.Errorf("merges %v: a third answer is taken", merges)
		}
	}
}

func TestFurtherPingDoesNotPutOffTheTimeOut(t *testing.T) {
	s := Begin(start)
	s.Ping(start, false)
	s.Ping(start+second/4, false)
	if s.AnswerDue(options, false) != start+options.Timeout || s.AnswerDue(options, true) != start+SilenceOfDeadPeer {
		t.Errorf("the answer is due at %d, or at %d under vigilance", s.AnswerDue(options, false), s.AnswerDue(options, true))
	}
	s.HeardOnControl(start + second/5*2)
	if s.AnswerDue(options, false) != 0 {
		t.Error("the time-out outlasts a packet on the control stream")
	}
}

// The two ends of a connection never ask at once, whichever of them followed before, and the later one leaves the
// other's ping time to come.
func TestEndsPingAtDifferentTimes(t *testing.T) {
	leeway := func(resolves, follows bool) int64 {
		s, p := Begin(start), options
		p.Resolves = resolves
		if follows {
			s.Pinged()
		}
		return s.PingDue(p) - start - p.Interval
	}
	for _, first := range []bool{false, true} {
		for _, other := range []bool{false, true} {
			if a, b := leeway(true, first), leeway(false, other); b-a < options.Timeout/4 || b > options.Timeout/2 {
				t.Errorf("followed %v, %v: one asks %d ms after ping-int, the other %d ms", first, other, a/1e6, b/1e6)
			}
		}
	}
}

func TestIndispensablePeerIsSparedForOneSilence(t *testing.T) {
	s := Begin(start)
	if idle, awaited := s.SuspicionDue(start, false, false), s.SuspicionDue(start, true, false); idle != 0 || awaited != start+silenceOfAwaitedPeer {
		t.Errorf("an idle peer is pinged at %d, and an awaited one at %d", idle, awaited)
	}
	s.Spare()
	wasSpared := s.IsSpared()
	s.HeardOnData(start + 1)
	if !wasSpared || s.IsSpared() {
		t.Errorf("the peer is spared before its next packet: %v, and after it: %v", wasSpared, s.IsSpared())
	}
}

func TestEachEpochWithWritesGetsOneBarrier(t *testing.T) {
	const last = 1<<32 - 1 // The next number is 0.
	s := Begin(start)
	for i, step := range []struct {
		epoch   uint32
		isWrite bool
		want    Barrier
	}{
		{last - 1, false, Barrier{}},
		{last, true, Barrier{}},
		{last - 1, false, Barrier{}}, // A read of an earlier epoch does not cut this one in two.
		{0, false, Barrier{true, last}},
		{1, true, Barrier{false, 0}},
		{0, true, Barrier{true, 1}}, // A write that is sent again goes back.
	} {
		if got := s.Enter(step.epoch, step.isWrite); got != step.want {
			t.Errorf("step %d: %+v, want %+v", i, got, step.want)
		}
	}
	if s.DelayBarrier(start+5) != start+5 || s.DelayBarrier(start+9) != start+5 {
		t.Error("a barrier is put off again")
	}
	if got := s.CatchUp(2); got != (Barrier{true, 0}) || s.Lags(2) {
		t.Errorf("the last barrier is %+v", got)
	}
}

func TestStableEpochEndsWhatWaitedForIt(t *testing.T) {
	s := Begin(start)
	s.Enter(7, true)
	s.WriteDone(7)
	s.FlushAnswered()
	s.ConflictReported(start, 7)
	for _, epoch := range []uint32{6, 7} {
		s.EpochStable(epoch)
		if waits := epoch < 7; s.MayCacheWrites() != waits || s.OwesFlush() != waits || (s.ConflictSince() != 0) != waits {
			t.Errorf("after epoch %d: %+v", epoch, s)
		}
	}
}

func TestBrokenInvariantsPanic(t *testing.T) {
	for name, breakIt := range map[string]func(*Session){
		"a packet after the end":              func(s *Session) { s.End(); s.HeardOnData(start) },
		"an answer after the end":             func(s *Session) { s.Ping(start, false); s.End(); _, _ = s.PingAnswered() },
		"the end is reported before it comes": func(s *Session) { s.ReportEnd() },
		"a waiter without a ping":             func(s *Session) { s.Await(func() {}) },
		"the current epoch is closed":         func(s *Session) { s.Enter(1, true); s.CatchUp(1) },
		"a barrier without writes is delayed": func(s *Session) { s.DelayBarrier(start) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("there was no panic")
				}
			}()
			breakIt(Begin(start))
		})
	}
}
