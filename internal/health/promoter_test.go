package health

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/service/servicefile"
)

func TestServiceIsChecked(t *testing.T) {
	runHere := func(s scene, v *Service) { s.Info.Role, v.Status.Phase = genl.RolePrimary, servicefile.Running }
	runOnBeta := func(s scene, _ *Service) { s.beta.Info.Role = genl.RolePrimary }
	fail := func(_ scene, v *Service) { v.Status.Failures, v.Status.Failure = 1, "app.service has failed" }
	loseThePromoter := func(_ scene, v *Service) { v.Status = nil }
	type changes = []func(scene, *Service)
	for name, c := range map[string]struct {
		changes changes
		level   Level
		kind    Kind
		says    string
	}{
		"runs here":        {changes{runHere}, OK, "", ""},
		"runs on a peer":   {changes{runOnBeta}, OK, "", ""},
		"runs nowhere":     {nil, Critical, ServiceDown, "No node in reach"},
		"fails everywhere": {changes{fail}, Critical, ServiceFailed, "app.service has failed"},
		"has failed over":  {changes{fail, runOnBeta}, Warning, ServiceFailed, "gone to beta"},
		"no promoter":      {changes{runOnBeta, loseThePromoter}, Warning, NoPromoter, "does not run"},
		"none on Primary":  {changes{runHere, loseThePromoter}, Critical, NoPromoter, "does not run"},
		"no address":       {changes{runHere, func(_ scene, v *Service) { v.Status.LacksAddress = true }}, Critical, ServiceDown, "without its addresses"},
		"stuck":            {changes{func(_ scene, v *Service) { v.Status.Stuck = "target is busy" }}, Critical, ServiceStuck, "target is busy"},
		"stopped":          {changes{func(_ scene, v *Service) { v.Mode = servicefile.Stopped }}, Warning, ServiceHeld, "has stopped"},
		"unit is gone":     {changes{runOnBeta, func(_ scene, v *Service) { v.Status.FailedChecks = "app is not-found" }}, Warning, NoPromoter, "app is not-found"},
		"no standby": {changes{runHere, func(s scene, _ *Service) {
			for i := range s.Connections {
				s.Connections[i].Facts.ServiceNote = `{"objection":"app is not-found"}`
			}
		}}, Warning, NoStandby, "On beta: app is not-found"},
		"broken file": {changes{func(_ scene, v *Service) { v.Mode, v.Unreadable = "", errors.New("bad JSON") }}, Warning, NoPromoter, "bad JSON"},
	} {
		s, v := newScene(3), &Service{Mode: servicefile.Run, Status: &servicefile.Status{Phase: servicefile.Standby}}
		s.disk.Stats.Guarantee = promiseOfRecord
		s.onBeta.Stats.UUIDFlags, s.onGamma.Stats.UUIDFlags = genl.UUIDFlagStable, genl.UUIDFlagStable
		for _, change := range c.changes {
			change(s, v)
		}
		report := Evaluate(s.Resource, Context{Node: "alpha", Service: v})
		isFound := slices.ContainsFunc(report.Findings, func(f Finding) bool { return f.Kind == c.kind && strings.Contains(f.Reason, c.says) })
		if report.Level != c.level || c.level != OK && (!isFound || len(report.Findings) != 1) {
			t.Errorf("%s: %v, %+v", name, report.Level, report.Findings)
		}
	}
}

// Only the link to the Primary is lost, and the service goes on there.
func TestServiceBeyondALostLink(t *testing.T) {
	s, v := newScene(3), &Service{Mode: servicefile.Run, Status: &servicefile.Status{Phase: servicefile.Standby}}
	s.loseGamma()
	s.gamma.Facts.LastRole, s.onBeta.Stats.UUIDFlags = genl.RolePrimary, 0
	if report := Evaluate(s.Resource, Context{Node: "alpha", Service: v}); report.Level != Warning || len(report.Findings) != 1 {
		t.Errorf("%v, %+v", report.Level, report.Findings)
	}
}

func TestMayStopKnowsTheService(t *testing.T) {
	s, v := newScene(3), &Service{Mode: servicefile.Run}
	s.Info.Role, s.onGamma.Info.DiskState = genl.RolePrimary, genl.Diskless
	if harms, notes := v.MayStop(s.Resource); len(harms) != 0 || len(notes) != 1 {
		t.Errorf("beside a node that can take over: %v, %v", harms, notes)
	}
	for note, want := range map[string]int{`{"ready":true}`: 0, `{}`: 1, `{"objection":"app is masked"}`: 1, `[`: 1} {
		s.beta.Facts.ServiceNote = note
		if harms, _ := v.MayStop(s.Resource); len(harms) != want {
			t.Errorf("beside a node that says %s: %v", note, harms)
		}
	}
	s.beta.Facts.ServiceNote = ""
	s.resync()
	if harms, _ := v.MayStop(s.Resource); len(harms) != 1 {
		t.Errorf("beside none: %v", harms)
	}
}
