package rules

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const tick = 100 * time.Millisecond

// node is a promoter in a world that does each job in one tick.
type node struct {
	Machine
	facts    Facts
	resource Resource

	isSilent, isUnconfirmed bool
	fails                   Job // This job fails.
	hangs                   Job // This job ends only when it is cancelled.

	pending        Job
	jobs           []Job
	forced, killed bool
	rebooted       bool
	addressUntil   time.Duration // When the kernel removes the address, if it is on time.
}

func newNode() *node {
	return &node{facts: Facts{Now: time.Hour, HasAddresses: true, StopTimeout: time.Minute},
		resource: Resource{HasQuorum: true, IsFit: true, MayPromote: true, HasDisk: true}}
}

func running(t *testing.T) *node {
	n := newNode()
	n.until(t, Running)
	n.jobs = nil
	return n
}

func (n *node) step() {
	n.facts.Now += tick
	if job := n.pending; job != NoJob && job != n.hangs {
		n.pending = NoJob
		var err error
		switch {
		case job == n.fails:
			err = errors.New("it has failed")
		case job == Promote || job == Demote:
			n.resource.IsPrimary, n.resource.IsReplaced, n.facts.Condition = job == Promote, false, Condition{}
		}
		n.Done(n.facts.Now, err)
	}
	if n.resource.IsPrimary && n.resource.HasQuorum && !n.isUnconfirmed {
		n.resource.ConfirmedAt = n.facts.Now - tick
	}
	n.facts.Resource = &n.resource
	if n.isSilent {
		n.facts.Resource = nil
	}
	d := n.Step(&n.facts)
	if d.Begin != NoJob {
		if n.pending != NoJob {
			panic("two jobs at once")
		}
		n.pending, n.jobs = d.Begin, append(n.jobs, d.Begin)
	}
	if d.Cancel {
		n.hangs = NoJob
	}
	n.killed = n.killed || d.Kill
	if d.Force {
		n.forced, n.resource.IsPrimary = true, false
	}
	n.rebooted = n.rebooted || d.Reboot
	if d.DropAddress {
		n.addressUntil = 0
	}
	if d.Lifetime != 0 {
		n.addressUntil = n.facts.Now + d.Lifetime
	}
}

func (n *node) run(d time.Duration) {
	for range d / tick {
		n.step()
	}
}

// until returns how long it has taken to reach a phase.
func (n *node) until(t *testing.T, p Phase) (took time.Duration) {
	t.Helper()
	for ; n.Phase != p; took += tick {
		n.step()
		if took > time.Hour {
			t.Fatalf("%v is not reached: %+v", p, n)
		}
	}
	return took
}

func (n *node) hasAddress() bool { return n.facts.Now < n.addressUntil }

func (n *node) expectJobs(t *testing.T, want ...Job) {
	t.Helper()
	if !slices.Equal(n.jobs, want) {
		t.Fatalf("the jobs are %v, want %v", n.jobs, want)
	}
}

func TestStartAndStopInOrder(t *testing.T) {
	n := newNode()
	n.until(t, Addressing)
	n.expectJobs(t, Promote, Mount)
	if took := n.until(t, Launching); took < AddressWait-tick || !n.hasAddress() {
		t.Fatalf("the units start after %v, with the address: %v", took, n.hasAddress())
	}
	for range 100 {
		n.step()
		if !n.hasAddress() {
			t.Fatal("the address has lapsed")
		}
	}
	n.facts.Intent = Leave
	n.until(t, Unmounting)
	if n.hasAddress() {
		t.Fatal("the address outlasts the units")
	}
	n.run(time.Minute)
	n.expectJobs(t, Promote, Mount, StartUnits, StopUnits, Unmount, Demote)
	if n.forced || n.killed || n.Failures != 0 {
		t.Fatalf("the stop was not in order: %+v", n)
	}
}

func TestNodeThatMustNotStart(t *testing.T) {
	for name, spoil := range map[string]func(*node){
		"unfit":         func(n *node) { n.resource.IsFit = false },
		"unfit Primary": func(n *node) { n.resource.IsFit, n.resource.IsPrimary = false, true },
		"other Primary": func(n *node) { n.resource.MayPromote = false },
		"upgrade":       func(n *node) { n.resource.PrimaryReturns = true },
		"replaced":      func(n *node) { n.resource.IsPrimary, n.resource.IsReplaced = true, true },
		"no daemon":     func(n *node) { n.isSilent = true },
		"paused":        func(n *node) { n.facts.Intent = Freeze },
		"stopped":       func(n *node) { n.facts.Intent, n.resource.IsPrimary = Leave, true },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode()
			spoil(n)
			n.run(time.Minute)
			n.expectJobs(t)
		})
	}
}

func TestFitterNodeTriesFirst(t *testing.T) {
	var last time.Duration
	for i, handicap := range []func(*node){
		func(*node) {},
		func(n *node) { n.resource.Rank = 1 },
		func(n *node) { n.failureState.count, n.standby.since = 1, n.facts.Now },
		func(n *node) { n.resource.HasDisk = false },
		func(n *node) { n.failureState.count, n.standby.since = 2, n.facts.Now },
	} {
		n := newNode()
		handicap(n)
		took := n.until(t, Mounting)
		if took <= last {
			t.Errorf("node %d tries after %v, and the one before it after %v", i, took, last)
		}
		last = took
	}
}

func TestOldFailuresDoNotDelayAFailOver(t *testing.T) {
	n := newNode()
	n.fails = StartUnits
	for range maxFailovers - 1 {
		n.until(t, Halting)
		n.until(t, Standby)
	}
	n.resource.Primary, n.resource.MayPromote = "beta", false
	n.run(time.Second)
	n.resource.Primary, n.resource.MayPromote, n.resource.PrimaryIsLost, n.fails = "", true, true, NoJob
	if took := n.until(t, Mounting); took > 3*tick {
		t.Errorf("old failures delay a fail-over by %v", took)
	}
	n.run(2 * stableHere)
	if n.Failures != 0 {
		t.Error("a service that runs keeps its failures")
	}
}

func TestIdlePrimaryWithoutQuorumLetsGo(t *testing.T) {
	n := running(t)
	n.resource.HasQuorum, n.resource.MayPromote = false, false
	n.run(addressTTL)
	if n.hasAddress() {
		t.Fatal("the address is still there")
	}
	n.run(quorumGrace)
	n.expectJobs(t, StopUnits, Unmount, Demote)
	if !n.forced || n.Phase != Standby || n.Failures != 0 {
		t.Fatalf("%+v", n)
	}
}

func TestNothingMovesWithoutNeed(t *testing.T) {
	for name, disturb := range map[string]func(*node){
		"daemon away":  func(n *node) { n.isSilent = true; n.run(20 * time.Second); n.isSilent = false },
		"short outage": func(n *node) { n.resource.HasQuorum = false; n.run(4 * time.Second); n.resource.HasQuorum = true },
		"new promoter": func(n *node) { n.Machine = Resume(n.facts.Now, Running, true) },
		"stood still":  func(n *node) { n.facts.Now += time.Minute },
		"paused":       func(n *node) { n.facts.Intent, n.facts.Condition.Failure = Freeze, "stopped"; n.run(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			n := running(t)
			disturb(n)
			n.run(AddressWait + time.Second)
			n.expectJobs(t)
			if !n.hasAddress() || n.forced {
				t.Fatalf("%+v", n)
			}
		})
	}
}

func TestReasonsToLeave(t *testing.T) {
	for name, cause := range map[string]func(*node){
		"replaced":    func(n *node) { n.resource.IsReplaced = true },
		"demoted":     func(n *node) { n.resource.IsPrimary = false },
		"unit failed": func(n *node) { n.facts.Condition.Failure = "it has failed" },
		"unconfirmed": func(n *node) { n.isUnconfirmed = true },
		"no daemon":   func(n *node) { n.isSilent = true },
	} {
		t.Run(name, func(t *testing.T) {
			n := running(t)
			cause(n)
			if took := n.until(t, Standby); took > confirmTimeout+time.Second {
				t.Fatalf("it has taken %v", took)
			}
			n.expectJobs(t, StopUnits, Unmount, Demote)
		})
	}
}

func TestStartThatHangsIsCancelled(t *testing.T) {
	n := newNode()
	n.hangs = StartUnits
	n.until(t, Launching)
	n.facts.Intent = Leave
	n.until(t, Standby)
	n.expectJobs(t, Promote, Mount, StartUnits, StopUnits, Unmount, Demote)
}

// The node on which the service has just failed is to lose the race, also against one on which it has failed earlier.
func TestEarlierFailureDoesNotDelayTheNextNode(t *testing.T) {
	failed := func() *node {
		n := running(t)
		n.facts.Condition.Failure = "it has crashed"
		n.until(t, Standby)
		return n
	}
	next := failed()
	next.resource.MayPromote, next.resource.Primary, next.resource.Rank = false, "alpha", 1
	next.run(20 * time.Second)
	next.resource.MayPromote, next.resource.Primary = true, ""
	if theirs, ours := next.until(t, Mounting), failed().until(t, Mounting); theirs >= ours {
		t.Fatalf("the next node tries after %v, and the one that has just failed after %v", theirs, ours)
	}
}

func TestStopThatHangs(t *testing.T) {
	for _, mayReboot := range []bool{false, true} {
		n := running(t)
		n.hangs, n.facts.Intent, n.facts.RebootIfStuck = StopUnits, Leave, mayReboot
		n.run(n.facts.StopTimeout)
		if n.forced || n.Stuck != "" || !n.hasAddress() {
			t.Fatalf("before the time-out: %+v", n)
		}
		n.run(time.Second)
		if !n.forced || !n.killed || n.Stuck == "" || n.hasAddress() || n.rebooted {
			t.Fatalf("after the time-out: %+v", n)
		}
		n.run(rebootPause)
		if n.rebooted != mayReboot {
			t.Fatalf("rebooted: %v, asked for: %v", n.rebooted, mayReboot)
		}
		n.hangs = NoJob
		n.until(t, Standby)
		if n.Stuck != "" {
			t.Fatal("the stop has ended, and is still reported")
		}
	}
}

func TestStopThatWaitsForATakeOverIsForced(t *testing.T) {
	n := running(t)
	n.hangs, n.isSilent = Unmount, true
	n.until(t, Unmounting)
	n.run(n.facts.StopTimeout / 2)
	if n.forced {
		t.Fatalf("before the time-out: %+v", n)
	}
	n.run(n.facts.StopTimeout)
	if !n.forced {
		t.Fatalf("after the time-out: %+v", n)
	}
}

// Whatever happens to a Primary, its kernel drops the address before the earliest successor takes it.
func TestAddressEndsBeforeASuccessorTakesIt(t *testing.T) {
	successor := newNode()
	successor.until(t, Mounting)
	promoted := successor.facts.Now
	for !successor.hasAddress() {
		successor.step()
	}
	wait := successor.facts.Now - promoted
	rapid.Check(t, func(t *rapid.T) {
		n := newNode()
		for range 30 {
			switch rapid.IntRange(0, 5).Draw(t, "event") {
			case 0:
				n.isUnconfirmed = !n.isUnconfirmed
			case 1:
				n.isSilent = !n.isSilent
			case 2:
				n.facts.Now += time.Duration(rapid.Int64Range(0, 4e9).Draw(t, "pause"))
			case 3:
				n.facts.Intent = Intent(rapid.IntRange(0, 3).Draw(t, "wish"))
			case 4:
				if n.pending == NoJob {
					n.Machine = Resume(n.facts.Now, n.Phase, n.hasAddress())
				}
			}
			for range rapid.IntRange(1, 40).Draw(t, "ticks") {
				n.step()
				if takenAt := n.resource.ConfirmedAt + leaseTime + wait; n.hasAddress() && n.addressUntil+kernelDelay > takenAt {
					t.Fatalf("the address may stay until %v, and a successor may take it at %v", n.addressUntil+kernelDelay, takenAt)
				}
			}
		}
	})
}

func TestABootWaitsForAnUnmetDisk(t *testing.T) {
	n := newNode()
	n.resource.HasUnmetDisk = true
	if took := n.until(t, Mounting); took < connectGrace {
		t.Errorf("the node is promoted after %v", took)
	}

	// A disk that has been away since the boot does not delay a later failover.
	n = newNode()
	n.resource.HasUnmetDisk, n.resource.MayPromote = true, false
	n.run(time.Minute)
	n.resource.MayPromote = true
	if took := n.until(t, Mounting); took > time.Second {
		t.Errorf("the fail-over takes %v", took)
	}
}

func TestARivalEndsTheService(t *testing.T) {
	n := running(t)
	n.resource.HasRival, n.resource.IsFit = true, false
	if took := n.until(t, Standby); took > time.Second || n.addressUntil != 0 || n.resource.IsPrimary {
		t.Errorf("after %v the node is %+v", took, n)
	}
}
