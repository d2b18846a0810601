package notify

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/notify/alerts"
	"github.com/urbd/urbd/internal/service/servicefile"
)

func TestOneCauseHasOneTopic(t *testing.T) {
	for _, c := range []struct {
		alpha, beta health.Finding
		isSame      bool
	}{
		{health.Finding{Kind: health.NotConnected, Peer: "gamma"}, health.Finding{Kind: health.NoPrimary, Peer: "gamma"}, true},
		{health.Finding{Kind: health.NotConnected, Peer: "beta"}, health.Finding{Kind: health.NotUp}, true},
		{health.Finding{Kind: health.PeerNoDisk, Peer: "beta"}, health.Finding{Kind: health.NoDisk}, true},
		{health.Finding{Kind: health.SplitBrain, Peer: "beta"}, health.Finding{Kind: health.SplitBrain, Peer: "alpha"}, true},
		{health.Finding{Kind: health.BackupOld}, health.Finding{Kind: health.BackupOld}, true},
		{health.Finding{Kind: health.VotesUnwritable, Volume: new(uint32(0)), Peer: "beta"}, health.Finding{Kind: health.VotesUnwritable}, true},
		{health.Finding{Kind: health.VotesUnwritable, Peer: "witness"}, health.Finding{Kind: health.VotesUnwritable, Peer: "witness"}, true},
		{health.Finding{Kind: health.VotesUnwritable}, health.Finding{Kind: health.VotesUnwritable}, false},
		{health.Finding{Kind: health.NoDisk}, health.Finding{Kind: health.NoDisk}, false},
		{health.Finding{Kind: health.DiskErrors}, health.Finding{Kind: health.DiskErrors}, false},
		{health.Finding{Kind: health.Certificate, Peer: "beta"}, health.Finding{Kind: health.Certificate, Peer: "alpha"}, false},
	} {
		if a, b := observationsOf("alpha", "r0", &c.alpha)[0].Topic, observationsOf("beta", "r0", &c.beta)[0].Topic; (a == b) != c.isSame {
			t.Errorf("alpha has the topic %q, and beta %q", a, b)
		}
	}
}

func TestWhatIsNotSeenHasNotAlwaysEnded(t *testing.T) {
	up := func(findings ...health.Finding) []health.Report {
		return []health.Report{{Name: "r0", Role: "Primary", Findings: findings}}
	}
	for name, c := range map[string]struct {
		report health.NodeReport
		hides  bool
	}{
		"healthy":       {health.NodeReport{Resources: up()}, false},
		"destroyed":     {health.NodeReport{}, false},
		"no daemon":     {health.NodeReport{Problems: []string{"Asking the daemon failed."}}, true},
		"down":          {health.NodeReport{Resources: []health.Report{health.Down("alpha", "r0", health.Warning)}}, true},
		"a consequence": {health.NodeReport{Resources: up(health.Finding{Kind: health.NoDisk, Consequences: []health.Kind{health.DiskErrors}})}, true},
	} {
		if pollOf(&c.report).Hides(alerts.Details{Resource: "r0", Kind: string(health.DiskErrors)}) != c.hides {
			t.Errorf("%s: want hidden to be %v", name, c.hides)
		}
	}
}

func TestThePeerThatLeavesDoesNotEndItsFindings(t *testing.T) {
	poll := pollOf(&health.NodeReport{Resources: []health.Report{{Name: "r0", Role: "Primary", Findings: []health.Finding{{Kind: health.NotConnected, Peer: "beta"}}}}})
	for about, want := range map[string]bool{"beta": true, "gamma": false} {
		for _, kind := range []health.Kind{health.VotesUnwritable, health.PeerNoDisk} {
			if poll.Hides(alerts.Details{Resource: "r0", Kind: string(kind), About: about}) != want {
				t.Errorf("%s of %s: want hidden to be %v", kind, about, want)
			}
		}
	}
}

func TestARestartIsNoMove(t *testing.T) {
	h := servicefile.History{}.Append(servicefile.Tenure{Node: "alpha", Began: 1}).Append(servicefile.Tenure{Node: "alpha", Began: 2, Why: "its unit has failed"})
	if got := lastMove("r0", h); got != nil {
		t.Errorf("got %+v", got)
	}
	got := lastMove("r0", h.Append(servicefile.Tenure{Node: "beta", Began: 3}).Append(servicefile.Tenure{Node: "beta", Began: 4}))
	if len(got) != 1 || got[0].Count != 1 || !strings.Contains(got[0].Details.Reason, "from alpha to beta") || !strings.Contains(got[0].Details.Reason, "its unit has failed") {
		t.Errorf("got %+v", got)
	}
}
