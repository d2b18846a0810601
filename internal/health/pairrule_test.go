package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

func TestPairRule(t *testing.T) {
	const noFailOver = "will not fail over by itself"
	withoutRecord := func(s scene) {
		s.Opts.Quorum, s.disk.Facts = genl.QuorumOff, genl.DeviceFacts{}
		s.disk.Stats.Guarantee, s.disk.Stats.NoRecord = "none", "a connection does not use protocol C"
	}
	for _, c := range []struct {
		name   string
		nodes  int
		change func(scene)
		text   string
		says   bool
	}{
		{"a pair", 2, func(scene) {}, noFailOver, true},
		{"a pair with fencing", 2, func(s scene) { s.beta.Net.FencingPolicy = 1 }, noFailOver, false},
		{"a pair with quorum off", 2, func(s scene) { s.Opts.QuorumOffSet = true }, noFailOver, false},
		{"three nodes with a record", 3, func(s scene) { s.Opts.Quorum, s.disk.Stats.Guarantee = genl.QuorumOff, "urbd" }, noFailOver, false},
		{"three nodes without a record", 3, withoutRecord, "because a connection does not use protocol C", true},
		{"a lost Primary", 2, func(s scene) {
			lose(s.beta, genl.Connecting, state.CauseNoAnswer)
			s.beta.Facts.LastRole = genl.RolePrimary
		}, "Only when you know that it is off, run 'urbdadm primary --force r0'", true},
	} {
		s := newScene(c.nodes)
		c.change(s)
		report := Evaluate(s.Resource, Context{})
		if text := fmt.Sprint(report.Notes, report.Findings); strings.Contains(text, c.text) != c.says {
			t.Errorf("%s: %s", c.name, text)
		}
	}
}
