package health

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/service/servicefile"
)

func TestRollbackIsNoAlarm(t *testing.T) {
	for name, c := range map[string]struct {
		status servicefile.Status
		want   Level
	}{
		"stopping": {servicefile.Status{Phase: servicefile.Stopping}, OK},
		"stopped":  {servicefile.Status{Phase: servicefile.Standby}, OK},
		"writing":  {servicefile.Status{Phase: servicefile.Standby, Blocker: "a restore has not ended"}, OK},
		"stuck":    {servicefile.Status{Phase: servicefile.Stopping, Stuck: "target is busy"}, Critical},
	} {
		s := newScene(3)
		s.disk.Stats.Guarantee, s.Info.Role = promiseOfRecord, genl.RolePrimary
		if c.status.Blocker != "" {
			s.Facts.Restore = `{"turn":1,"volumes":[0],"state":"7"}`
		}
		service := &Service{Mode: servicefile.Run, Status: &c.status, Maintenance: "a rollback to kept"}
		report := Evaluate(s.Resource, Context{Node: "alpha", Service: service, IsInMaintenance: true})
		if report.Level != c.want || c.want == OK && !strings.Contains(strings.Join(report.Notes, " "), "a rollback to kept") {
			t.Errorf("%s: %+v", name, report)
		}
		service.Maintenance = ""
		if report := Evaluate(s.Resource, Context{Node: "alpha", Service: service}); report.Level == OK {
			t.Errorf("%s: all is well although the command has died", name)
		}
	}
}

func TestQuorumNoteNamesTheLostNode(t *testing.T) {
	s := newScene(3)
	s.Info.Role = genl.RolePrimary
	s.loseGamma()
	s.disk.Facts.Votes, s.disk.Facts.VotesPresent, s.onBeta.Facts.Decisive = 3, 2, false
	if notes := strings.Join(s.checker().Notes, " "); !strings.Contains(notes, "2 of 3 votes, without gamma. This node keeps it if one more peer is lost") {
		t.Error(notes)
	}
}
