package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/state"
)

// Rule DualPrimaryData keeps track of the generation that one of two Primaries proposes.
func TestProposal(t *testing.T) {
	const present, next = 10, 20
	const leads = standing.Primary | standing.Leads
	fed := standing.Standing{Flags: leads | standing.Feeds, Shown: present, Next: next}
	unfed := standing.Standing{Flags: leads, Shown: present, Next: next}
	for _, c := range []struct {
		name      string
		heard     []standing.Standing
		gen       uint64
		disk      state.Disk
		open, led bool
	}{
		{"we got its writes", []standing.Standing{fed}, present, upToDate, true, true},
		{"our good disk did not", []standing.Standing{unfed}, present, upToDate, false, true},
		{"we have no disk to miss them", []standing.Standing{unfed}, present, state.Diskless, true, true},
		{"we are in another generation", []standing.Standing{fed}, 30, upToDate, false, false},
		{"it has begun, and may have writes", []standing.Standing{fed, {Flags: leads, Shown: next}}, present, upToDate, false, true},
		{"it was withdrawn", []standing.Standing{fed, {Flags: leads, Shown: present}}, present, upToDate, false, false},
		{"a Secondary only passes it on", []standing.Standing{{Shown: present, Next: next}}, present, state.Diskless, false, false},
	} {
		var p Proposal
		for _, s := range c.heard {
			p.Hear(&s)
		}
		if open, led := p.IsOpen(c.gen, c.disk), p.Led(c.gen, next); open != c.open || led != c.led {
			t.Errorf("%s: open %v, led %v", c.name, open, led)
		}
	}
}

// Rule DualPrimaryData says how a Primary goes on after it has lost the other.
func TestSurvivor(t *testing.T) {
	for survivor, want := range map[Survivor]Recovery{
		{}:                                   Proceed,
		{ServersTaken: true, TimeIsUp: true}: Proceed,
		{HasGoodDisk: true}:                  Proceed,
		{HasGoodDisk: true, HasStray: true}:  Restamp,
		{HasGoodDisk: true, Waiting: true, ServersTaken: true}: Restamp,
		{HasStray: true}: AwaitServers,
		{Waiting: true, ServersTaken: true, HasStray: true}: KeepWaiting,
		{Waiting: true, ServersTaken: true, TimeIsUp: true}: GiveWay,
		{Waiting: true, HasStray: true}:                     AdoptStray,
		{Waiting: true}:                                     Proceed,
	} {
		if got := survivor.Next(); got != want {
			t.Errorf("%+v: recovery %d, want %d", survivor, got, want)
		}
	}
}
