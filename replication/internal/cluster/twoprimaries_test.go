package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/state"
)

// Rule DualPrimaryData keeps track of the generation that one of two Primaries proposes.
func TestProposal(t *testing.T) {
	const present, next = 10, 20
	const leads = peerreport.Primary | peerreport.Leads
	fed := peerreport.Report{Flags: leads | peerreport.Feeds, Shown: present, Next: next}
	unfed := peerreport.Report{Flags: leads, Shown: present, Next: next}
	for _, c := range []struct {
		name      string
		heard     []peerreport.Report
		gen       uint64
		disk      state.Disk
		open, led bool
	}{
		{"we got its writes", []peerreport.Report{fed}, present, upToDate, true, true},
		{"our good disk did not", []peerreport.Report{unfed}, present, upToDate, false, true},
		{"we have no disk to miss them", []peerreport.Report{unfed}, present, state.Diskless, true, true},
		{"we are in another generation", []peerreport.Report{fed}, 30, upToDate, false, false},
		{"it has begun, and may have writes", []peerreport.Report{fed, {Flags: leads, Shown: next}}, present, upToDate, false, true},
		{"it was withdrawn", []peerreport.Report{fed, {Flags: leads, Shown: present}}, present, upToDate, false, false},
		{"a Secondary only passes it on", []peerreport.Report{{Shown: present, Next: next}}, present, state.Diskless, false, false},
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
