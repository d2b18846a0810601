package health

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/replication/state"
)

// lastDisk is a cluster without quorum, in which alpha has lost beta's disk and the tie-breaker gamma.
func lastDisk(disk genl.Disk) scene {
	s := newScene(3)
	s.loseGamma()
	lose(s.beta, genl.Connecting, state.CauseNoAnswer)
	s.disk.Info.DiskState, s.disk.Info.HasQuorum, s.disk.Facts.VotesPresent, s.onGamma.Conf.Bitmap = disk, false, 1, false
	return s
}

func adviceOf(r Report) (all string) {
	for _, f := range r.Findings {
		all += f.Next + "\n"
	}
	return all
}

func TestTheLastDiskHasAWayOut(t *testing.T) {
	const force = "If you cannot get beta back, make sure that the power is off there, and run 'urbdadm primary --force r0' on alpha."
	tieBreakerLives := func(s scene) {
		s.gamma.Info = genl.ConnectionInfo{State: genl.Connected, Role: genl.RoleSecondary}
		s.onGamma.Info = genl.PeerDeviceInfo{ReplState: genl.Established, DiskState: genl.Diskless}
		s.onGamma.Stats.UUIDFlags, s.disk.Facts.VotesPresent = genl.UUIDFlagStable, 2
	}
	for name, c := range map[string]struct {
		disk   genl.Disk
		change func(scene)
		want   string // It is empty if no force may be advised.
	}{
		"Outdated":             {genl.Outdated, func(scene) {}, force},
		"Consistent":           {genl.Consistent, func(scene) {}, force},
		"UpToDate":             {genl.UpToDate, func(scene) {}, force},
		"a Primary":            {genl.UpToDate, func(s scene) { s.Info.Role, s.Info.SuspQuorum = genl.RolePrimary, true }, force},
		"beside a tie-breaker": {genl.Outdated, tieBreakerLives, force},
		"without quorum rules": {genl.Outdated, func(s scene) { s.Opts.Quorum, s.disk.Info.HasQuorum = genl.QuorumOff, true }, force},
		"Inconsistent":         {genl.Inconsistent, func(scene) {}, "start anew from a backup with 'urbdadm init --from'"},
		"blank":                {genl.Inconsistent, scene.blank, ""},
		"no disk":              {genl.Diskless, func(scene) {}, ""},
		"a replaced Primary":   {genl.UpToDate, func(s scene) { s.Info.Role, s.disk.Facts.Replaced = genl.RolePrimary, true }, ""},
		"a Primary lives":      {genl.Outdated, func(s scene) { tieBreakerLives(s); s.onGamma.Stats.UUIDFlags = 0 }, ""},
		"a peer is Primary":    {genl.UpToDate, func(s scene) { tieBreakerLives(s); s.gamma.Info.Role = genl.RolePrimary }, ""},
		"a peer has better data": {genl.Inconsistent, func(s scene) {
			tieBreakerLives(s)
			s.onGamma.Info.DiskState, s.onGamma.Conf.Bitmap = genl.Outdated, true
		}, ""},
	} {
		for _, service := range []*Service{nil, {Mode: servicefile.Run, Status: &servicefile.Status{Phase: servicefile.Standby}}} {
			s := lastDisk(c.disk)
			c.change(s)
			got := adviceOf(Evaluate(s.Resource, Context{Node: "alpha", Service: service}))
			if !strings.Contains(got, c.want) || strings.Count(got, "primary --force") != count(c.want != "") ||
				strings.Contains(got, "The service then starts here") != (service != nil && c.want == force) {
				t.Errorf("%s, with the service %v:\n%s", name, service, got)
			}
		}
	}
}

func TestTheWayOutNamesANewerBackup(t *testing.T) {
	backup := &farcopy.Backup{Folder: "/backup", IsRunning: true, Status: farcopy.Status{Ahead: "7"}}
	if got := adviceOf(Evaluate(lastDisk(genl.Outdated).Resource, Context{Node: "alpha", Backup: backup})); !strings.Contains(got, "urbdadm restore /backup r0 --state 7") {
		t.Error(got)
	}
}

func TestNoForceBeforeTheServiceHasStopped(t *testing.T) {
	s, service := lastDisk(genl.UpToDate), &Service{Mode: servicefile.Run, Status: &servicefile.Status{Phase: servicefile.Running}}
	s.Info.Role = genl.RolePrimary
	if got := adviceOf(Evaluate(s.Resource, Context{Node: "alpha", Service: service})); strings.Contains(got, "--force") {
		t.Error(got)
	}
}

func TestANodeThatIsRefusedKnowsItsCommand(t *testing.T) {
	s := lastDisk(genl.UpToDate)
	lose(s.beta, genl.Connecting, state.CauseUnknownToPeer)
	lose(s.gamma, genl.Connecting, state.CauseUnknownToPeer)
	if got := adviceOf(s.checker()); !strings.Contains(got, "run 'urbdadm accept-peer r0:alpha' on beta and gamma") || strings.Contains(got, "--force") {
		t.Error(got)
	}
	if got := NextStepFor("r0", s.beta); !strings.Contains(got, "accept-peer r0:NODE'") {
		t.Error(got)
	}
}

// A listener also turns a peer away that calls between two attempts.
func TestTheAddressOfAPeerIsNoStranger(t *testing.T) {
	for from, want := range map[string]bool{"10.0.0.2": false, "10.0.0.9": true} {
		s := newScene(2)
		lose(s.beta, genl.Connecting, state.CauseNoAnswer)
		s.beta.Paths = make([]control.PathState, 1)
		s.beta.Paths[0].PeerAddr.AddrPort = netip.MustParseAddrPort("10.0.0.2:7789")
		s.Facts.Logged = `{"topic":"stranger","from":"` + from + `","count":1}`
		if report := s.checker(); strings.Contains(report.Findings[0].Reason, from) != want || len(report.Logged) != count(want) {
			t.Errorf("%s: %+v", from, report)
		}
	}
}
