package rules

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// A sleeper is a node whose promoter takes a step only when its idle time is over, or when a fact has changed. Its
// daemon asks for a lease only in a step, and shows the answer in the next one.
type sleeper struct {
	*node
	steps   int
	dueAt   time.Duration
	askedAt time.Duration // The last question that a majority has confirmed.
}

func newSleeper(n *node) *sleeper {
	n.facts.IsSettled = true
	return &sleeper{node: n, askedAt: n.facts.Now}
}

func (s *sleeper) wake() { s.dueAt = 0 }

func (s *sleeper) pass() {
	if s.facts.Now+tick < s.dueAt {
		s.facts.Now += tick
		return
	}
	isAnswered := !s.isUnconfirmed && !s.isSilent && s.resource.HasQuorum
	wasUnconfirmed := s.isUnconfirmed
	s.isUnconfirmed, s.resource.ConfirmedAt = true, s.askedAt
	s.step()
	s.isUnconfirmed = wasUnconfirmed
	if isAnswered && s.facts.Now >= s.askedAt+500*time.Millisecond {
		s.askedAt = s.facts.Now
	}
	s.steps, s.dueAt = s.steps+1, s.facts.Now+min(s.idle, time.Hour)
}

func (s *sleeper) run(d time.Duration) {
	for range d / tick {
		s.pass()
	}
}

// untilStop returns how long the service goes on.
func (s *sleeper) untilStop() (took time.Duration) {
	for ; s.Phase == Running && took < time.Hour; took += tick {
		s.pass()
	}
	return took
}

func TestStandbyRestsOnlyWhileItHasNothingToTry(t *testing.T) {
	s := newSleeper(newNode())
	s.resource.Primary, s.resource.MayPromote = "alpha", false
	s.run(10 * time.Minute)
	if s.steps != 1 {
		t.Errorf("%d steps beside a Primary", s.steps)
	}
	s.resource.Primary, s.resource.PrimaryIsLost = "", true
	s.wake()
	s.run(time.Second)
	s.resource.MayPromote = true // No event tells of that.
	s.run(tick)
	s.expectJobs(t, Promote)
}

func TestFailuresAreForgottenWhileIdle(t *testing.T) {
	s := newSleeper(newNode())
	s.resource.Primary, s.resource.MayPromote, s.Failures = "alpha", false, 1
	s.run(stableElsewhere + maxIdle + tick)
	if s.Failures != 0 || s.idle != Forever {
		t.Errorf("%d failures, and a rest of %v", s.Failures, s.idle)
	}
}

func TestAddressOutlastsTheRests(t *testing.T) {
	s := newSleeper(running(t))
	s.run(time.Second)
	for range time.Minute / tick {
		s.pass()
		if s.addressUntil-s.facts.Now < 1400*time.Millisecond {
			t.Fatalf("the address has only %v left", s.addressUntil-s.facts.Now)
		}
	}
	if s.steps > 61*4 {
		t.Errorf("%d steps in a minute", s.steps)
	}
}

// A fault hits a Primary at any moment while it is idle. It stops the service no later than one that never idles, and
// still sits out an upgrade of its daemon, which may take 20 seconds.
func TestIdleKeepsTheTimeoutsOfAPrimary(t *testing.T) {
	for name, c := range map[string]struct {
		fault       func(*sleeper)
		least, most time.Duration
	}{
		"no quorum":       {func(s *sleeper) { s.resource.HasQuorum = false; s.wake() }, quorumGrace, quorumGrace},
		"no confirmation": {func(s *sleeper) { s.isUnconfirmed = true }, confirmTimeout - maxIdle, confirmTimeout},
		"daemon ends":     {func(s *sleeper) { s.isSilent = true; s.wake() }, confirmTimeout - maxIdle, confirmTimeout},
		"daemon hangs":    {func(s *sleeper) { s.isSilent = true }, confirmTimeout - maxIdle, confirmTimeout},
	} {
		t.Run(name, rapid.MakeCheck(func(r *rapid.T) {
			s := newSleeper(running(t))
			s.facts.HasAddresses = false
			s.run(time.Minute + time.Duration(rapid.IntRange(0, 100).Draw(r, "ticks"))*tick)
			if s.steps > 20 {
				r.Fatalf("%d steps in a minute", s.steps)
			}
			c.fault(s)
			if took := s.untilStop() - tick; took < c.least-tick || took > c.most {
				r.Fatalf("the service stops after %v", took)
			}
		}))
	}
}
