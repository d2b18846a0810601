package rules

import (
	"slices"
	"testing"
	"time"
)

// staying returns a node on which the service has just failed for the third time in a row.
func staying(t *testing.T, c Condition) *node {
	n := newNode()
	for range maxFailovers {
		n.until(t, Running)
		n.facts.Condition = c
		n.step()
	}
	n.jobs = nil
	if !n.FailsEverywhere() || !n.AwaitsRetry() || n.Phase != Running {
		t.Fatalf("the service does not stay: %+v", n)
	}
	return n
}

var (
	unitFailed = Condition{Failure: "a unit has failed"}
	hung       = Condition{Failure: "the check has failed", NeedsRestart: true}
)

func TestServiceThatFailsEverywhereStays(t *testing.T) {
	n := newNode()
	n.fails = StartUnits
	n.run(time.Hour)
	count := func(job Job) int {
		return len(slices.DeleteFunc(slices.Clone(n.jobs), func(j Job) bool { return j != job }))
	}
	if tries := count(StartUnits); count(Promote) != maxFailovers || !n.FailsEverywhere() || tries < 25 || tries > 35 {
		t.Fatalf("%d promotions and %d tries in an hour", count(Promote), tries)
	}
	n.fails = NoJob
	n.run(lastFailurePause + 2*stableHere)
	if n.Phase != Running || n.FailsEverywhere() || n.Failures != 0 {
		t.Fatalf("it has not recovered: %+v", n)
	}
}

func TestRetryStopsNoMoreThanItMust(t *testing.T) {
	n := staying(t, unitFailed)
	n.until(t, Launching)
	n.until(t, Running)
	n.expectJobs(t, StartUnits)

	n = staying(t, hung)
	n.until(t, Halting)
	n.until(t, Running)
	n.expectJobs(t, StopUnits, Unmount, Mount, StartUnits)

	n = staying(t, hung)
	n.facts.Condition = Condition{}
	n.run(time.Hour)
	n.expectJobs(t)
}

func TestServiceMovesAgain(t *testing.T) {
	for name, cause := range map[string]func(*node){
		"a node is back": func(n *node) { n.resource.FitPeers++ },
		"moved away":     func(n *node) { n.facts.Intent = Leave },
		"resumed":        func(n *node) { n.facts.Intent = Take },
	} {
		n := staying(t, hung)
		cause(n)
		if took := n.until(t, Standby); took > time.Second {
			t.Errorf("%s: it has taken %v", name, took)
		}
	}
}

func TestAilingServiceIsNotProven(t *testing.T) {
	n := running(t)
	n.Failures, n.facts.Condition.IsDegraded = 1, true
	n.run(2 * stableHere)
	if n.Failures != 1 {
		t.Error("the failures are forgotten, so a slow crash loop would move for ever")
	}
}

func TestHungProgramIsKilled(t *testing.T) {
	n := running(t)
	n.hangs, n.facts.Condition = StopUnits, hung
	n.run(hungStopGrace)
	if n.killed {
		t.Fatal("it had no time to stop")
	}
	n.run(time.Second)
	if !n.killed || n.forced {
		t.Fatalf("%+v", n)
	}
}

func TestOpenVolumeDoesNotBlockAMove(t *testing.T) {
	for _, hasMounts := range []bool{true, false} {
		n := running(t)
		n.fails, n.facts.Intent, n.facts.HasMounts = Demote, Leave, hasMounts
		n.run(busyVolumeGrace + time.Second)
		if n.forced != hasMounts || n.Phase != Demoting {
			t.Errorf("with mounts: %v: %+v", hasMounts, n)
		}
	}
}

func TestCrashLoops(t *testing.T) {
	for _, c := range []struct {
		runs, waits int // seconds
		isLoop      bool
	}{{0, 1, true}, {0, 3, true}, {0, 600, true}, {40, 1, true}, {90, 5, false}} {
		var r Restarts
		isLoop, count := false, uint32(7)
		for s := range 400 {
			at := s % (c.runs + c.waits)
			if at == 0 {
				count++
			}
			r.Observe(time.Hour+time.Duration(s)*time.Second, count, at < c.runs, at >= c.runs)
			isLoop = isLoop || r.IsLoop()
		}
		if isLoop != c.isLoop {
			t.Errorf("%+v: a loop: %v", c, isLoop)
		}
	}
}

func TestChecks(t *testing.T) {
	var c Checks
	for i, step := range []struct {
		at             time.Duration
		result, counts string
	}{{1, "x", ""}, {2, "x", ""}, {29, "x", ""}, {30, "x", "x"}, {31, "", ""}, {34, "x", ""}, {37, "x", ""}, {40, "", ""}, {43, "x", ""}, {46, "x", ""}, {49, "x", "x"}} {
		if got := c.Observe(step.at*time.Second, step.result); got.Failure != step.counts {
			t.Errorf("step %d: %+v", i, got)
		}
	}
}

// Otherwise the node on which the service fails next would take it again, ahead of this one.
func TestOldFailuresEarnNoPauseAfterAnOutage(t *testing.T) {
	n := running(t)
	n.Failures, n.failureState.count, n.resource.HasQuorum = 5, 2, false
	n.until(t, Standby)
	n.resource.HasQuorum = true
	n.resource.FitPeers++
	if took := n.until(t, Mounting); took >= firstFailurePause {
		t.Errorf("it tries after %v", took)
	}
}
