package health

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

// wordings has what the daemon says for some causes.
var wordings = map[state.Cause]string{
	state.CauseDisconnect:      "disconnect",
	state.CauseSplitBrain:      "Split-Brain detected but unresolved, dropping connection!",
	state.CauseTwoPrimaries:    "Multiple primaries not allowed by config",
	state.CauseProtocolDiffers: "incompatible protocol settings",
	state.CauseAuthentication:  "Authentication of peer failed",
	state.CauseOwnDiskTooSmall: OwnDiskTooSmall(200*mib, "r0/0", 256*mib),
	state.CauseNobodyListens:   "connection refused",
	state.CauseNoAnswer:        "i/o timeout",
	state.CausePortInUse:       "address already in use",
}

// apart has scenes in which beta is away, and in which the cause makes a difference.
var apart = map[string]func() scene{
	"a Secondary": func() scene { return newScene(2) },
	"a Primary that has written": func() scene {
		s := newScene(2)
		s.Info.Role, s.onBeta.Stats.OutOfSync = genl.RolePrimary, 3*mib
		return s
	},
	"the successor of a Primary": func() scene {
		s := newScene(3)
		s.Info.Role, s.beta.Facts.LastRole = genl.RolePrimary, genl.RolePrimary
		return s
	},
}

// judgeWorded returns the findings with all texts of the daemon set to one. It leaves out where they are shown.
func (s scene) judgeWorded(text string) []Finding {
	s.beta.Facts.Reason, s.beta.Facts.LastBreak, s.beta.Stats.Why = text, text, text
	findings := s.checker().Findings
	for i := range findings {
		f := &findings[i]
		f.Reason, f.causes, f.effect = "", nil, ""
	}
	return findings
}

// Each cause is told in new words, and in the words of other causes. That includes causes of later releases.
func TestRewordingChangesNoFinding(t *testing.T) {
	for name, newScene := range apart {
		for _, conn := range []genl.Conn{genl.StandAlone, genl.Connecting} {
			for cause := range state.Cause(100) {
				s := newScene()
				lose(s.beta, conn, cause)
				want, small := s.judgeWorded("words that no daemon has said"), IsDownForSmallDisk(s.beta)
				for _, text := range wordings {
					if got := s.judgeWorded(text); !reflect.DeepEqual(got, want) || IsDownForSmallDisk(s.beta) != small {
						t.Fatalf("%s, %v, cause %d: the text %q makes\n%+v\nof\n%+v", name, conn, cause, text, got, want)
					}
				}
			}
		}
	}
}

func TestLocalFlushIsNamedAsTheObstacle(t *testing.T) {
	s := newScene(3)
	s.Facts.LocalFlush, s.disk.Stats.Guarantee, s.disk.Stats.NoRecord = true, "drbd", "of any words"
	if findings := s.checker().Findings; len(findings) != 1 || !strings.Contains(findings[0].Next, "without URBD_LOCAL_FLUSH") {
		t.Errorf("%+v", findings)
	}
}

func TestRemediesNameWhatIsToBeWritten(t *testing.T) {
	linkLocal := control.PathState{}
	linkLocal.MyAddr.AddrPort = netip.MustParseAddrPort("[fe80::1]:7789")
	for want, c := range map[string]control.Connection{
		"block-size":          {Facts: genl.ConnectionFacts{Cause: state.CauseBlockSize}},
		"via outside-address": {Facts: genl.ConnectionFacts{Cause: state.CauseAddressNotHere}},
		"%INTERFACE":          {Facts: genl.ConnectionFacts{Cause: state.CauseNetwork}, Paths: []control.PathState{linkLocal}},
	} {
		if said := NextStepFor("r0", &c); !strings.Contains(said, want) {
			t.Errorf("the next step lacks %q: %s", want, said)
		}
	}
}
