package promoter

import (
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

// forcedNode is a Secondary without a record, which has been forced earlier. alpha and the tie-breaker are away.
func forcedNode() *control.Resource {
	r := &control.Resource{Name: "db", Devices: make([]control.Device, 1), Connections: make([]control.Connection, 2)}
	r.Opts.Quorum, r.Info.Role = genl.QuorumMajority, genl.RoleSecondary
	d := &r.Devices[0]
	d.Stats.Guarantee, d.Info.HasQuorum, d.Info.DiskState, d.Facts.AbsentDisksAreExcluded = "drbd", true, genl.UpToDate, true
	for i, name := range []string{"alpha", "gamma"} {
		r.Connections[i].Net.Name, r.Connections[i].Net.WireProtocol = name, genl.ProtocolC
	}
	return r
}

func TestServiceWithoutARecord(t *testing.T) {
	type change = func(*control.Resource)
	promote := func(r *control.Resource) { r.Info.Role = genl.RolePrimary }
	loseAlpha := func(r *control.Resource) { r.Devices[0].Facts.AbsentDisksAreExcluded = false }
	keepRecord := func(r *control.Resource) { r.Devices[0].Stats.Guarantee = "urbd" }
	meet := func(cause state.Cause) change {
		return func(r *control.Resource) { r.Connections[0].Facts.Cause = cause }
	}
	for name, c := range map[string]struct {
		changes      []change
		blocker      string
		hasAddresses bool
	}{
		"a forced Primary":         {[]change{promote}, "", true},
		"after its reboot":         {nil, "", false},
		"a disk may have gone on":  {[]change{loseAlpha}, "may have gone on", false},
		"without quorum":           {[]change{promote, func(r *control.Resource) { r.Devices[0].Info.HasQuorum = false }}, "", false},
		"beside another Primary":   {[]change{promote, meet(state.CauseTwoPrimaries)}, "alpha was Primary too", true},
		"the old Primary is back":  {[]change{promote, meet(state.CauseSplitBrain)}, "", true},
		"on that old Primary":      {[]change{keepRecord, meet(state.CauseSplitBrain)}, "alpha has gone on", false},
		"a record needs its lease": {[]change{promote, keepRecord}, "", false},
		"a plain fail-over":        {[]change{keepRecord, loseAlpha, meet(state.CauseTwoPrimaries)}, "", false},
		"without a disk":           {[]change{promote, func(r *control.Resource) { r.Devices[0].Info.IntentionalDiskless = true }}, "only a node with a disk", false},
		"quorum off":               {[]change{promote, func(r *control.Resource) { r.Opts.Quorum, r.Opts.QuorumOffSet = genl.QuorumOff, true }}, "does not have the promise", false},
		"a single node":            {[]change{promote, func(r *control.Resource) { r.Opts.Quorum, r.Connections = genl.QuorumOff, nil }}, "", true},
	} {
		r := forcedNode()
		for _, change := range c.changes {
			change(r)
		}
		blocker, facts := WhyIneligible(r)+mayRunElsewhere(r), resourceFacts(r, time.Hour)
		if (blocker == "") != (c.blocker == "") || !strings.Contains(blocker, c.blocker) || (facts.ConfirmedAt != 0) != c.hasAddresses {
			t.Errorf("%s: the obstacle is %q, and the facts are %+v", name, blocker, facts)
		}
	}
}
