package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/genl"
)

// alpha is connected to beta and to the third vote gamma, and the core says that any one of them may be lost.
func TestVotesCountOnlyIfTheyCouldBeUsed(t *testing.T) {
	const all, notBeta, notGamma = 0b111, 0b101, 0b011
	for _, c := range []struct {
		name   string
		change func(scene)
		fatal  string // The nodes whose loss would stop I/O, whichever server is Primary.
		says   string
	}{
		{"all is well", func(scene) {}, "", "keeps it if any one peer is lost"},
		{"the peers tell nothing of their votes", func(s scene) { s.beta.Facts, s.gamma.Facts = genl.ConnectionFacts{}, genl.ConnectionFacts{} }, "", "keeps it if"},
		{"beta misses gamma", func(s scene) { s.beta.Facts.Reaches = notGamma }, "this node", "Run on beta: urbdadm health r0"},
		{"gamma misses beta", func(s scene) { s.gamma.Facts.Reaches = notBeta }, "this node", "beta and gamma do not reach each other"},
		{"gamma cannot store", func(s scene) { s.gamma.Facts.CannotStoreVote = true }, "this node, beta", "Make the folder of the witness writable"},
		{"beta cannot store", func(s scene) { s.beta.Facts.CannotStoreVote = true }, "this node, gamma", "Make /var/lib/urbd on beta writable"},
		{"alpha cannot store", func(s scene) { s.Facts.VotesUnwritable = "it is full" }, "beta, gamma", "it is full"},
		{"the witness is on alpha", func(s scene) { s.gamma.Facts.IsLocalWitness = true }, "this node", "The witness runs on alpha"},
		{"the witness is on beta", func(s scene) { s.beta.Facts.HostsWitness = true }, "beta", "The witness runs on beta"},
	} {
		t.Run(c.name, func(t *testing.T) {
			want := c.fatal
			for primary := range 2 {
				s := newScene(3)
				s.gamma.Net.Witness, s.onGamma.Info.DiskState, s.onGamma.Conf.Bitmap = "far:7788", genl.Diskless, false
				s.beta.Facts = genl.ConnectionFacts{ReportsVote: true, Reaches: all}
				s.gamma.Facts = s.beta.Facts
				*[]*genl.Role{&s.Info.Role, &s.beta.Info.Role}[primary] = genl.RolePrimary
				c.change(s)

				if got := strings.Join(votersOf(s.Resource, volumeOf(s.Resource, s.disk)).fatalLosses(), ", "); got != want {
					t.Errorf("Primary %d: the fatal losses are %q, want %q", primary, got, want)
				}
				if harms := MayStop(s.Resource); (len(harms) > 0) != strings.Contains(want, thisNode) {
					t.Errorf("Primary %d: may-stop has %v", primary, harms)
				}
				report := s.checker()
				notes, text := strings.Join(report.Notes, " "), ""
				for _, f := range report.Findings {
					text += " " + f.Reason + " " + f.Next
				}
				isWell := want == ""
				if (report.Level == OK) != isWell || strings.Contains(notes, "keeps it if") != isWell || !strings.Contains(notes+text, c.says) || ofServers.MatchString(text) {
					t.Errorf("Primary %d: health is %v: %s", primary, report.Level, notes+text)
				}
			}
		})
	}
}

func TestPrimaryThatCannotStoreSaysThatIOCanStop(t *testing.T) {
	for present, want := range map[uint32]bool{2: true, 3: false} {
		s := newScene(3)
		s.Info.Role, s.Facts.VotesUnwritable, s.disk.Stats.Guarantee = genl.RolePrimary, "it is read-only", promiseOfRecord
		s.disk.Facts.Votes, s.disk.Facts.VotesPresent = 3, present
		if all := s.checker().Findings; len(all) == 0 || strings.Contains(all[0].Risk, "can stop at any moment") != want {
			t.Errorf("with %d votes: %+v", present, all)
		}
	}
}

// The Primary may have a folder that fails, of which this node would not hear.
func TestMayStopDoesNotVouchForAHiddenPrimary(t *testing.T) {
	s := newScene(3)
	s.loseGamma()
	s.gamma.Facts.LastRole, s.disk.Info.DiskState, s.disk.Info.HasQuorum = genl.RolePrimary, genl.Outdated, false
	for flags, want := range map[uint64]int{0: 1, genl.UUIDFlagStable: 0} {
		s.onBeta.Stats.UUIDFlags = flags
		if harms := MayStop(s.Resource); len(harms) != want {
			t.Errorf("with the flags %d of the peer in between: %v", flags, harms)
		}
	}
}

// Without a record, a node with a disk has to store the newest generation before a Primary goes on with its vote.
func TestWithoutARecordOnlyDisksHaveToStore(t *testing.T) {
	full := func(s scene) { s.Facts.VotesUnwritable = "it is full" }
	for _, c := range []struct {
		name   string
		change func(scene)
		fatal  string // The nodes whose loss would stop I/O.
		warns  bool
	}{
		{"all is well", func(scene) {}, "", false},
		{"alpha cannot store", full, "beta, gamma", true},
		{"gamma cannot store", func(s scene) { s.gamma.Facts.CannotStoreVote = true }, "this node, beta", true},
		{"alpha is a client", func(s scene) {
			full(s)
			s.disk.Disk, s.disk.Info.DiskState, s.disk.Info.IntentionalDiskless = nil, genl.Diskless, true
		}, "", false},
		{"gamma is a client", func(s scene) {
			s.gamma.Facts.CannotStoreVote, s.onGamma.Info.DiskState, s.onGamma.Conf.Bitmap = true, genl.Diskless, false
		}, "", false},
		{"quorum is off", func(s scene) {
			full(s)
			s.Opts.Quorum, s.disk.Stats.Guarantee, s.gamma.Facts.CannotStoreVote = genl.QuorumOff, "none", true
		}, "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, quorum := range []int32{genl.QuorumMajority, 2} {
				s := newScene(3)
				s.Opts.Quorum, s.disk.Stats.Guarantee, s.beta.Info.Role = quorum, "drbd", genl.RolePrimary
				s.beta.Net.WireProtocol = genl.ProtocolA // So the options ask for no record.
				c.change(s)

				if got := strings.Join(votersOf(s.Resource, volumeOf(s.Resource, s.disk)).fatalLosses(), ", "); got != c.fatal {
					t.Errorf("quorum %d: the fatal losses are %q, want %q", quorum, got, c.fatal)
				}
				if harms := MayStop(s.Resource); (len(harms) > 0) != strings.Contains(c.fatal, thisNode) {
					t.Errorf("quorum %d: may-stop has %v", quorum, harms)
				}
				findings := s.checker().Findings
				if slices.ContainsFunc(findings, func(f Finding) bool { return f.Kind == VotesUnwritable }) != c.warns {
					t.Errorf("quorum %d: health has %+v", quorum, findings)
				}
			}
		})
	}
}
