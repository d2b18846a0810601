package rules

import (
	"testing"
	"time"
)

func TestPausedStartLeavesTheUnitsToTheResume(t *testing.T) {
	n := newNode()
	n.facts.Intent, n.facts.DefersUnits = Take, true
	n.run(10 * time.Second)
	n.facts.Intent = Freeze
	n.run(time.Minute)
	n.expectJobs(t, Promote, Mount)
	if !n.hasAddress() {
		t.Error("the address has lapsed")
	}
	n.facts.Intent, n.facts.DefersUnits = Compete, false
	n.until(t, Running)
	n.expectJobs(t, Promote, Mount, StartUnits)
}

func TestFailureIsNoReasonOfALaterOutage(t *testing.T) {
	for peerHasFailed, want := range map[bool]int{false: 0, true: 1} {
		n := running(t)
		n.facts.Condition = Condition{Failure: "app has ended"}
		n.until(t, Standby)
		n.resource.Primary, n.resource.MayPromote = "beta", false
		n.run(2 * time.Minute)
		if n.Failures != 1 {
			t.Fatalf("while beta runs the service, %d failures are known", n.Failures)
		}
		n.resource.Primary, n.resource.PeerHasFailed = "", peerHasFailed
		n.step()
		if n.Failures != want {
			t.Errorf("with a failure on beta (%v), %d failures are known, want %d", peerHasFailed, n.Failures, want)
		}
	}
}

func TestHoldersAreKilledOnlyWhenTheRoleIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*node)
		want   bool
	}{
		"a move":                {func(n *node) { n.facts.Intent = Leave }, false},
		"a successor":           {func(n *node) { n.resource.IsReplaced = true }, true},
		"the daemon's demotion": {func(n *node) { n.resource.IsPrimary = false }, true},
	} {
		n := running(t)
		c.change(n)
		if got := n.Step(&n.facts).Evict; got != c.want {
			t.Errorf("after %s the holders are killed: %v", name, got)
		}
	}
}
