package cluster

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

func soundPrimary() *Volume {
	follower := Member{Node: 1, Repl: state.Established, Claimed: state.UpToDate, Evaluated: state.UpToDate, IsShown: true}
	return &Volume{Primary: true, Disk: state.UpToDate, Leads: true, DiskIsShown: true, Quorate: true, Members: []Member{follower}}
}

func soundFollower() *Volume {
	primary := Member{Node: 0, Repl: state.Established, Claimed: state.UpToDate, Evaluated: state.UpToDate, Leads: true}
	client := Member{Node: 2, Repl: state.Established}
	return &Volume{Disk: state.UpToDate, Follows: true, Writers: nodes.Of(0), Quorate: true, Members: []Member{primary, client}}
}

// Each row changes a sound volume in one respect. want is a part of the error, or "" if the volume stays sound.
func TestCheck(t *testing.T) {
	for i, c := range []struct {
		sound  func() *Volume
		change func(v *Volume, first *Member)
		want   string
	}{
		{soundPrimary, func(*Volume, *Member) {}, ""},
		{soundFollower, func(*Volume, *Member) {}, ""},
		{soundFollower, func(v *Volume, _ *Member) { v.Leads = true }, "a Secondary announces"},
		{soundFollower, func(v *Volume, _ *Member) { v.Announcing = true }, "a Secondary announces"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Leads = false }, "has not announced"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Leads, v.Disk = false, state.Diskless }, ""},
		{soundPrimary, func(v *Volume, _ *Member) { v.DiskIsShown = false }, "see another generation"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Disk = state.Outdated }, "has not decided"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Stage = generation.Storing }, "writes are answered while"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Stage, v.HoldsWrites = generation.Storing, true }, ""},
		{soundPrimary, func(v *Volume, _ *Member) { v.Stage, v.HoldsWrites = generation.Wanted, true }, "have not been asked"},
		{soundPrimary, func(_ *Volume, m *Member) { m.Evaluated = state.Consistent }, "toward node 1: a disk of the Primary's generation is left out"},
		{soundPrimary, func(v *Volume, m *Member) { m.Evaluated, v.GenerationDue = state.Consistent, true }, ""},
		{soundPrimary, func(_ *Volume, m *Member) { m.Evaluated, m.IsShown = state.Outdated, false }, ""},
		{soundFollower, func(v *Volume, _ *Member) { v.Disk = state.Consistent }, "is not UpToDate"},
		{soundFollower, func(_ *Volume, m *Member) { m.Leads = false }, "that is not there"},
		{soundFollower, func(v *Volume, m *Member) { v.Follows, m.Leads, v.PrimaryOutOfReach = false, false, true }, "out of its reach"},
		{soundFollower, func(v *Volume, _ *Member) { v.Writers = 0 }, "does not count as a writer"},
		{soundPrimary, func(_ *Volume, m *Member) { m.Claimed = state.Outdated }, "says otherwise"},
		{soundPrimary, func(_ *Volume, m *Member) { m.DoesNotFollow = true }, "does not follow it"},
		{soundFollower, func(v *Volume, m *Member) { m.Repl, v.Members[1].Repl = state.WFBitMapT, state.WFBitMapT }, "two offers"},
		{soundFollower, func(_ *Volume, m *Member) { m.Repl = state.SyncTarget }, "is not Inconsistent"},
		{soundPrimary, func(_ *Volume, m *Member) { m.Repl = state.WFBitMapS }, "is offered a resync"},
		{soundPrimary, func(_ *Volume, m *Member) { m.Excluded = true }, "is excluded"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Minority = true }, "without a majority"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Overtaken = true }, "a current voter knows"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Overtaken, v.Minority, v.Quorate = true, true, false }, ""},
		{soundPrimary, func(v *Volume, _ *Member) { v.HasProposed = true }, "is proposed"},
		{soundPrimary, func(v *Volume, _ *Member) { v.Survives = true }, "is not settled"},
	} {
		v := c.sound()
		c.change(v, &v.Members[0])
		if err := Check(v); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("row %d: Check returns %v, want %q", i, err, c.want)
		}
	}
}
