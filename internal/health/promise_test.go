package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

func TestPromiseIsCheckedWhereItIsWanted(t *testing.T) {
	for _, c := range []struct {
		name       string
		change     func(scene)
		configured bool
		says       string // It is empty if all is well.
	}{
		{"it holds", func(s scene) { s.disk.Stats.Guarantee = "urbd" }, true, ""},
		{"the daemon's reason is passed on", func(s scene) {}, false, "its options ask for, because of a reason."},
		{"no engine has the volume yet", func(s scene) { s.disk.Stats.Guarantee = "" }, true, ""},
		{"a link with protocol A", func(s scene) { s.gamma.Net.WireProtocol = genl.ProtocolA }, false, ""},
		{"a single node", func(s scene) { s.Connections = nil }, true, ""},
		{"only a peer wants it", func(s scene) { s.Opts.Quorum, s.onBeta.Facts.WantsRecord = 2, true }, false, "the options of beta ask for"},
		{"only the file wants it", func(s scene) { s.Opts.Quorum = 2 }, true, "its configuration asks for"},
		{"nobody wants it", func(s scene) { s.Opts.Quorum = 2 }, false, ""},
		{"nobody wants it, but a reboot loses the generation", func(s scene) { s.Opts.Quorum, s.Facts.VotesVolatile = 2, "it lies on tmpfs" }, false, "it lies on tmpfs"},
		{"quorum is off, so votes do not matter", func(s scene) {
			s.Opts.Quorum, s.Opts.QuorumOffSet, s.disk.Stats.Guarantee, s.Facts.VotesVolatile = genl.QuorumOff, true, "none", "it lies on tmpfs"
		}, false, ""},
	} {
		s := newScene(3)
		s.disk.Stats.Guarantee, s.disk.Stats.NoRecord = "drbd", "of a reason"
		c.change(s)
		report := Evaluate(s.Resource, Context{IsPromiseConfigured: func(string) bool { return c.configured }})
		if text := fmt.Sprint(report.Findings); (report.Level == OK) != (c.says == "") || !strings.Contains(text, c.says) {
			t.Errorf("%s: %v, %s", c.name, report.Level, text)
		}
		if s.Opts.Quorum == 2 && slices.ContainsFunc(report.Checks, func(c Check) bool { return c.Name == "promise" && c.Result == Passed }) {
			t.Errorf("%s: health says that the promise holds", c.name)
		}
	}
}

func TestHarmOfPromotion(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(scene)
		force  bool
		warns  bool
	}{
		{"no quorum", func(s scene) {}, false, true},
		{"the pair's rule refuses it", func(s scene) { s.Opts.QuorumOffSet = false }, false, false},
		{"forced against the pair's rule", func(s scene) { s.Opts.QuorumOffSet = false }, true, true},
		{"a quorum that both sides have", func(s scene) { s.Opts.Quorum = 1 }, false, true},
		{"a quorum of two", func(s scene) { s.Opts.Quorum = 2 }, false, false},
		{"a majority", func(s scene) { s.Opts.Quorum = genl.QuorumMajority }, false, false},
		{"forced against the majority", func(s scene) { s.Opts.Quorum, s.disk.Info.HasQuorum = genl.QuorumMajority, false }, true, true},
		{"it is refused anyway", func(s scene) { s.disk.Info.DiskState = genl.Outdated }, false, false},
		{"forced with an Outdated disk", func(s scene) { s.disk.Info.DiskState = genl.Outdated }, true, true},
		{"the peer is a client", func(s scene) { s.onBeta.Conf.Bitmap = false }, false, false},
		{"its role is not known", func(s scene) { s.beta.Facts.LastRole = genl.RoleUnknown }, false, true},
		{"it has left Outdated", func(s scene) { s.beta.Facts.LastRole, s.onBeta.Stats.Flags = genl.RoleUnknown, genl.MDFPeerOutdated }, false, false},
	} {
		s := newScene(2)
		lose(s.beta, genl.Connecting, state.CauseNoAnswer)
		s.beta.Facts.LastRole, s.Opts.QuorumOffSet = genl.RolePrimary, true
		c.change(s)
		if harms := HarmOfPromotion(s.Resource, c.force); (len(harms) > 0) != c.warns {
			t.Errorf("%s: %v", c.name, harms)
		}
	}
}
