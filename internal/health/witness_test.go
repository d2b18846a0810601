package health

import (
	"regexp"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

// ofServers matches what only a server has, where it is said of the witness gamma.
var ofServers = regexp.MustCompile(`on gamma: (urbdadm|journalctl)|/var/lib/urbd( \w+)* (there|on gamma)|/var/lib/urbd on beta and gamma|` +
	`gamma's folder of votes|configuration of gamma|on both nodes|the port differs|gamma can keep a record`)

// The test gives the witness each two of its troubles at once, and reads all that health then says.
func TestAWitnessGetsNoAdviceForAServer(t *testing.T) {
	troubles := []func(scene){
		func(s scene) { s.Info.Role = genl.RolePrimary },
		func(s scene) { s.disk.Info.HasQuorum = false },
		func(s scene) {
			s.disk.Stats.Guarantee, s.disk.Stats.NoRecord = "drbd", "a first record needs all nodes"
		},
		func(s scene) { s.onGamma.Facts.VoteUnstored = true },
		func(s scene) { s.onGamma.Facts.VoteUnstored, s.onBeta.Facts.VoteUnstored = true, true },
		func(s scene) { s.onGamma.Facts.VoteLost = true },
		func(s scene) { s.onGamma.Info.ReplState = genl.Off },
		func(s scene) { s.disk.Facts.RequestWaitsMs, s.onGamma.Facts.SilentMs = 12000, 12000 },
		func(s scene) { s.gamma.Facts.Breaks, s.gamma.Facts.LastBreak = 3, "no ping" },
		func(s scene) { s.gamma.Facts.SlowAnswers, s.gamma.Facts.SlowAnswerMs = 3, 1500 },
		func(s scene) { lose(s.beta, genl.Connecting, state.CauseNoAnswer) },
		func(s scene) { s.disk.Facts.Replaced, s.Info.Role = true, genl.RolePrimary },
	}
	for cause := range remedies {
		if cause != state.CauseSplitBrain && cause != state.CauseTwoPrimaries { // A witness has neither data nor a role.
			troubles = append(troubles, func(s scene) { lose(s.gamma, genl.Connecting, cause) }, func(s scene) { lose(s.gamma, genl.StandAlone, cause) })
		}
	}
	wrong := map[string]bool{}
	for _, first := range troubles {
		for _, second := range troubles {
			s := newScene(3)
			s.gamma.Net.Witness, s.onGamma.Info.DiskState, s.onGamma.Conf.Bitmap = "far:7788", genl.Diskless, false
			first(s)
			second(s)
			texts := []string{NextStepFor(s.Name, s.gamma)}
			for _, f := range s.checker().Findings {
				texts = append(texts, f.Reason, f.Risk, f.Next, adviceText("", f.Commands))
			}
			for _, text := range texts {
				wrong[text] = ofServers.MatchString(text)
			}
		}
	}
	for text, isWrong := range wrong {
		if isWrong {
			t.Errorf("health says: %s", text)
		}
	}
}

func TestAWitnessIsLookedForAtItsOwnAddress(t *testing.T) {
	s := newScene(3)
	s.gamma.Net.Witness = "far:7788"
	s.loseGamma()
	if got := NextStepFor(s.Name, s.gamma); !strings.Contains(got, "reached at far:7788") {
		t.Errorf("the next step is %q", got)
	}
}

func TestAReplacedServerIsToldToCleanUp(t *testing.T) {
	s := newScene(3)
	s.gamma.Net.Witness = "far:7788"
	lose(s.gamma, genl.Connecting, state.CauseWitnessRefuses)
	if got := adviceOf(s.checker()); !strings.HasPrefix(got, "If this server has been removed or replaced, run 'urbdadm destroy r0' here") {
		t.Errorf("the next step is %q", got)
	}
}
