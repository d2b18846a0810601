package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/state"
)

const mib = 1 << 11 // in sectors

// scene is a resource r0 as alpha sees it, with short ways to its parts.
type scene struct {
	*control.Resource
	disk            *control.Device
	beta, gamma     *control.Connection
	onBeta, onGamma *control.PeerDevice
}

// newScene is a healthy resource of two or three nodes, in which alpha is Secondary.
func newScene(nodes int) scene {
	conf := controltest.NewDiskConf()
	r := &control.Resource{Name: "r0", Opts: controltest.NewResourceOpts(), Info: genl.ResourceInfo{Role: genl.RoleSecondary}, Facts: genl.ResourceFacts{},
		Devices: []control.Device{{Disk: &conf, Stats: genl.DeviceStatistics{Size: 512 * mib},
			Info: genl.DeviceInfo{DiskState: genl.UpToDate, HasQuorum: true, BackingDevPath: "/dev/sda"}}}}
	for i, name := range []string{"beta", "gamma"}[:nodes-1] {
		c := control.Connection{PeerNodeID: uint32(i + 1), Net: controltest.NewNetConf(), Info: genl.ConnectionInfo{State: genl.Connected, Role: genl.RoleSecondary},
			PeerDevices: []control.PeerDevice{{Conf: control.NewPeerDeviceConf(), Info: genl.PeerDeviceInfo{ReplState: genl.Established, DiskState: genl.UpToDate}}}}
		c.Net.Name = name
		r.Connections = append(r.Connections, c)
	}
	s := scene{Resource: r, disk: &r.Devices[0], beta: &r.Connections[0], gamma: &r.Connections[nodes-2]}
	s.onBeta, s.onGamma = &s.beta.PeerDevices[0], &s.gamma.PeerDevices[0]
	if nodes == 3 {
		r.Opts.Quorum, s.disk.Stats.Guarantee = genl.QuorumMajority, promiseOfRecord
		s.disk.Facts = genl.DeviceFacts{Votes: 3, VotesPresent: 3, OthersSurviveLoss: true, OthersSurviveDown: true}
	}
	return s
}

func lose(c *control.Connection, conn genl.Conn, cause state.Cause) {
	c.Info, c.Facts.Cause, c.Facts.Reason = genl.ConnectionInfo{State: conn}, cause, wordings[cause]
	c.PeerDevices[0].Info = genl.PeerDeviceInfo{ReplState: genl.Off, DiskState: genl.DUnknown}
}

func (s scene) loseGamma() {
	lose(s.gamma, genl.Connecting, state.CauseNoAnswer)
	s.disk.Facts, s.onBeta.Facts.Decisive = genl.DeviceFacts{Votes: 3, VotesPresent: 2}, true
}

// blank gives alpha a disk as create-md leaves it.
func (s scene) blank() { s.disk.Info.DiskState, s.disk.Stats.CurrentUUID = genl.Inconsistent, 4 }

// resync has 360 MiB go to beta at 2 MiB/s.
func (s scene) resync() {
	s.onBeta.Info = genl.PeerDeviceInfo{ReplState: genl.SyncSource, DiskState: genl.Inconsistent}
	s.onBeta.Stats = genl.PeerDeviceStatistics{OutOfSync: 360 * mib, RSTotal: 512 * mib, RSDt1Ms: 1000, RSDb1Sectors: 2 * mib}
}

func (s scene) checker() Report {
	return Evaluate(s.Resource, Context{Node: "alpha", PeerDisk: func(string, string, uint32) string { return "/dev/sdb" }})
}

func TestEvaluate(t *testing.T) {
	for _, c := range []struct {
		name   string
		nodes  int
		change func(scene)
		level  Level
		kinds  string
		says   []string
	}{
		{"all is well", 2, func(scene) {}, OK, "", []string{"Good copies in reach: 2 of 2"}},
		{"a client", 3, func(s scene) { s.disk.Info.DiskState, s.disk.Info.IntentionalDiskless = genl.Diskless, true }, OK, "", []string{"2 of 2"}},
		{"a peer is a client", 3, func(s scene) { s.onGamma.Info.DiskState, s.onGamma.Conf.Bitmap = genl.Diskless, false }, OK, "", []string{"2 of 2"}},
		{"a client is away", 3, func(s scene) { s.loseGamma(); s.onGamma.Conf.Bitmap = false }, Warning, "not-connected", []string{"no copy is missing"}},
		{"nobody listens", 2, func(s scene) { lose(s.beta, genl.Connecting, state.CauseNobodyListens) }, Warning, "not-connected",
			[]string{"Run on beta: urbdadm health r0", "only good copy", "split brain"}},
		{"a peer of a Primary may be lost for good", 3, func(s scene) { s.loseGamma(); s.Info.Role = genl.RolePrimary }, Warning, "not-connected",
			[]string{"If gamma is lost for good, give 'urbdadm apply r0' all nodes"}},
		{"the port is taken", 2, func(s scene) { lose(s.beta, genl.Connecting, state.CausePortInUse) }, Warning, "not-connected", []string{"ss -ltnp"}},
		{"disconnected", 2, func(s scene) { lose(s.beta, genl.StandAlone, state.CauseDisconnect) }, Warning, "not-connected", []string{"urbdadm connect r0:beta"}},
		{"two Primaries meet, and this one has written", 2, func(s scene) {
			lose(s.beta, genl.StandAlone, state.CauseTwoPrimaries)
			s.onBeta.Stats.OutOfSync = 3 * mib
		}, Critical, "split-brain", []string{"were both Primary", "Here 3 MiB", "urbdadm split-brain r0"}},
		{"two Primaries meet, and this one has not written", 2, func(s scene) {
			lose(s.beta, genl.StandAlone, state.CauseTwoPrimaries)
			s.Info.Role = genl.RolePrimary
		}, Warning, "not-connected", []string{"has written nothing", "Run on alpha: urbdadm secondary r0"}},
		{"two Primaries have met, and this one has given way", 2, func(s scene) { lose(s.beta, genl.StandAlone, state.CauseTwoPrimaries) },
			Warning, "not-connected", []string{"not Primary any more", "Run on alpha: urbdadm adjust r0. Then on beta: urbdadm adjust r0"}},
		{"two Primaries meet under quorum", 3, func(s scene) {
			lose(s.beta, genl.StandAlone, state.CauseTwoPrimaries)
			s.onBeta.Stats.OutOfSync, s.Info.Role = 3*mib, genl.RolePrimary
		}, Warning, "replaced-primary", []string{"Run on beta: urbdadm secondary --force r0"}},
		{"the link is cut on the target of a resync", 2, func(s scene) {
			lose(s.beta, genl.Connecting, state.CauseNone)
			s.disk.Info.DiskState, s.onBeta.Stats.OutOfSync = genl.Inconsistent, 3*mib
		}, Critical, "not-connected", []string{"The disk here is Inconsistent"}},
		{"the target of a resync reaches a third node", 3, func(s scene) {
			s.loseGamma()
			s.disk.Info.DiskState, s.onGamma.Stats.OutOfSync = genl.Inconsistent, 3*mib
		}, Warning, "not-connected", []string{"This node lacks 3 MiB"}},
		{"only an old disk is in reach", 3, func(s scene) {
			s.loseGamma()
			s.disk.Info.DiskState, s.disk.Info.HasQuorum, s.onBeta.Info.DiskState, s.onBeta.Conf.Bitmap = genl.Outdated, false, genl.Diskless, false
		}, Critical, "not-connected", []string{"because only old data are in reach"}},
		{"the last node goes on alone", 3, func(s scene) {
			s.loseGamma()
			lose(s.beta, genl.Connecting, state.CauseNoAnswer)
			s.disk.Facts.VotesPresent, s.onBeta.Facts.Decisive = 1, false
		}, Warning, "not-connected", []string{"the absent nodes cannot go on without this one"}},
		{"the Primary of a pair is gone", 2, func(s scene) {
			lose(s.beta, genl.Connecting, state.CauseNone)
			s.beta.Facts.LastRole = genl.RolePrimary
		},
			Warning, "no-primary", []string{"Taking over is not safe while beta may still write"}},
		{"a whole cluster depends on one node", 3, func(s scene) { s.onBeta.Facts.Decisive = true }, Warning, "no-fail-over", []string{"would lose quorum with beta"}},
		{"the options make it depend on each", 3, func(s scene) { s.onBeta.Facts.Decisive, s.Opts.Quorum = true, genl.QuorumAll }, OK, "", []string{"losing beta stops I/O"}},
		{"votes could not be stored", 3, func(s scene) { s.Facts.VotesUnwritable = "it is read-only" }, Warning, "votes-unwritable", []string{"could not store its vote for a failover"}},
		{"two other disks may be small", 3, func(s scene) {
			s.disk.Facts.Room, s.onBeta.Facts.Room, s.onGamma.Facts.Room = 600*mib, 512*mib, 512*mib
		},
			OK, "", []string{"At least one other disk has not grown"}},
		{"the network loses packets", 2, func(s scene) {
			s.beta.Facts = genl.ConnectionFacts{SlowAnswers: 3, SlowAnswerMs: 1500, Retransmitted: 40}
		},
			Warning, "bad-network", []string{"TCP has repeated 40"}},
		{"a link keeps breaking", 2, func(s scene) { s.beta.Facts.Breaks, s.beta.Facts.LastBreak = 3, "no ping" }, Warning, "unstable-link", []string{"broken 3 times"}},
		{"one of two balanced paths is down", 2, func(s scene) {
			s.beta.Net.LoadBalancePaths, s.beta.Paths = true, []control.PathState{{Established: true}, {}}
		}, Warning, "path-down", nil},
		{"a tie-breaker does not store its vote", 3, func(s scene) {
			s.disk.Stats.Guarantee, s.disk.Facts.RequestWaitsMs, s.onGamma.Facts.SilentMs = "urbd", 4000, 4000
			s.onGamma.Info.DiskState, s.onGamma.Conf.Bitmap = genl.Diskless, false
		}, Warning, "io-waits", []string{"for gamma's folder of votes"}},
		{"a peer with a disk owes no write", 3, func(s scene) {
			s.disk.Stats.Guarantee, s.disk.Facts.RequestWaitsMs, s.onGamma.Facts.SilentMs = "urbd", 4000, 4000
		}, Warning, "io-waits", []string{"for gamma's disk /dev/sdb or its folder of votes"}},
		{"the old Primary is back with another secret", 3, func(s scene) {
			lose(s.gamma, genl.StandAlone, state.CauseAuthentication)
			s.Info.Role, s.gamma.Facts.LastRole = genl.RolePrimary, genl.RolePrimary
		}, Warning, "not-connected", []string{"Make shared-secret"}},
		{"a stranger", 2, func(s scene) { lose(s.beta, genl.Connecting, state.CauseWrongPeerKey) }, Warning, "not-connected", []string{"urbdadm accept-peer r0:beta"}},
		{"a kernel without a secret", 2, func(s scene) { s.beta.Facts.AcceptsAnyPeer, s.beta.Facts.IsKernel = true, true }, Warning, "weak-secret", []string{"is not set", "cram-hmac-alg"}},
		{"an open door", 2, func(s scene) { s.beta.Facts.AcceptsAnyPeer, s.beta.Facts.IsAccepted = true, true }, Warning, "weak-secret", []string{"since accept-peer"}},
		{"keys only in memory", 2, func(s scene) { s.Facts.KeysUnstored = "disk full" }, Warning, "damaged-file", []string{"disk full", "Before the next reboot"}},
		{"a short secret", 2, func(s scene) { s.beta.Facts.SecretIsGuessable = true }, Warning, "weak-secret", []string{"easy to guess"}},
		{"an error was logged", 2, func(s scene) { s.Facts.Logged = `{"text":"journal: no space","count":2,"counts":true}` }, Warning, "logged-error", []string{"no space", "2 times"}},
		{"a split brain stays the reason", 2, func(s scene) {
			lose(s.beta, genl.Connecting, state.CauseNobodyListens)
			s.beta.Facts.SplitBrainSince, s.beta.Facts.DisconnectedSince, s.beta.Facts.LastRole = 2000, 1000, genl.RolePrimary
			s.onBeta.Stats.OutOfSync, s.onBeta.Facts.PeerChanged = 3*mib, 20*mib
		}, Critical, "split-brain", []string{"apart since " + prose.Date(uint64(1000)), "Here 3 MiB", "beta had changed 20 MiB and was Primary", "run on alpha: 'urbdadm split-brain r0 --keep beta'"}},
		{"a blank disk, and the peer is away", 2, func(s scene) { s.blank(); lose(s.beta, genl.StandAlone, state.CauseOwnDiskTooSmall) }, Critical, "not-connected",
			[]string{"The disk here is blank", "200 MiB", "256 MiB", "Grow the disk on this node"}},
		{"a blank disk beside old data", 2, func(s scene) { s.blank(); s.onBeta.Info.DiskState = genl.Outdated }, Critical, "no-good-data", []string{"is blank", "beta has data"}},
		{"no slot", 2, func(s scene) {
			lose(s.beta, genl.StandAlone, state.CauseNone)
			s.onBeta.Facts.NoSlot, s.disk.Facts.Slots = true, 1
		}, Warning, "no-bitmap-slot", []string{"add-slots r0 --max-peers=2"}},
		{"a limited resync", 2, func(s scene) { s.resync(); s.onBeta.Conf.CMaxRate = 2048 }, Warning, "resync", []string{"about 3 minutes", "limited by c-max-rate, which is 2 MiB/s"}},
		{"a resync gives way", 2, func(s scene) { s.resync(); s.onBeta.Facts.IsThrottled = true }, Warning, "resync", []string{"c-min-rate"}},
		{"a resync waits for the peer", 2, func(s scene) { s.resync(); s.onBeta.Facts.StalledMs = 15000 }, Warning, "resync-stalled", []string{"no progress for 15 s: it waits for beta's disk /dev/sdb"}},
		{"a resync waits for our disk", 2, func(s scene) { s.resync(); s.onBeta.Facts.StalledMs, s.disk.Facts.DiskWaitsMs = 15000, 15000 }, Critical, "io-waits",
			[]string{"for this node's disk /dev/sda", "Do not detach"}},
		{"a paused resync", 2, func(s scene) { s.resync(); s.onBeta.Info.ReplState, s.onBeta.Info.SuspUser = genl.PausedSyncS, 1 }, Warning, "resync-paused", []string{"urbdadm resume-sync r0:beta/0"}},
		{"being resynced", 2, func(s scene) { s.disk.Info.DiskState, s.onBeta.Info.ReplState = genl.Inconsistent, genl.SyncTarget }, Warning, "resync", []string{"beta has the only good copy"}},
		{"a verify is no fault", 2, func(s scene) { s.onBeta.Info.ReplState = genl.VerifyS }, OK, "", []string{"The verify of r0/0 with beta"}},
		{"a verify is no resync", 2, func(s scene) { s.disk.Info.DiskState, s.onBeta.Info.ReplState = genl.Inconsistent, genl.VerifyS }, Warning, "old-data", nil},
		{"what a verify found", 2, func(s scene) { s.onBeta.Stats.OutOfSync = 8 }, Warning, "blocks-differ", []string{"4 KiB", "on beta with those of this node, run on alpha: urbdadm invalidate-remote r0:beta/0 --reset-bitmap=no"}},
		{"a finding that is kept", 2, func(s scene) { s.onBeta.Stats = genl.PeerDeviceStatistics{OutOfSync: 8, Found: 8, OnlyFound: 8} }, Warning, "blocks-differ",
			[]string{"found that 4 KiB of r0/0 differ on beta", "a reboot or a crash", "urbdadm scrub --keep NODE r0"}},
		{"a finding while the peer is away", 2, func(s scene) {
			lose(s.beta, genl.StandAlone, state.CauseTwoPrimaries)
			s.onBeta.Stats = genl.PeerDeviceStatistics{OutOfSync: 8, Found: 8, OnlyFound: 8, FoundIsExposed: true}
		}, Warning, "not-connected blocks-differ", []string{"after a crash may overwrite some", "Wait until all disks are connected"}},
		{"the Primary is not overwritten", 2, func(s scene) { s.onBeta.Stats.OutOfSync, s.beta.Info.Role = 8, genl.RolePrimary }, Warning, "blocks-differ", []string{"urbdadm invalidate r0:beta/0"}},
		{"a short wait", 2, func(s scene) { s.disk.Facts.RequestWaitsMs = 2900 }, OK, "", nil},
		{"a write waits for the peer", 2, func(s scene) { s.disk.Facts.RequestWaitsMs, s.onBeta.Facts.SilentMs = 12000, 12000 }, Critical, "io-waits", []string{"waited 12 s for beta's disk /dev/sdb", "42 s"}},
		{"a write has waited for two things", 2, func(s scene) { s.disk.Facts.RequestWaitsMs, s.onBeta.Facts.SilentMs = 59000, 16000 }, Critical, "io-waits", []string{"for beta's disk"}},
		{"a write waits", 2, func(s scene) { s.disk.Facts.RequestWaitsMs = 3000 }, Warning, "io-waits", nil},
		{"suspended", 2, func(s scene) { s.Info.Susp, s.disk.Facts.RequestWaitsMs = true, 5000 }, Critical, "suspended", []string{"urbdadm resume-io r0"}},
		{"votes to spare", 3, func(scene) {}, OK, "", []string{"3 of 3 votes"}},
		{"no vote to spare", 3, scene.loseGamma, Warning, "not-connected", []string{"2 of 3 votes and none to spare: losing beta stops I/O"}},
		{"no quorum", 3, func(s scene) {
			s.loseGamma()
			lose(s.beta, genl.Connecting, state.CauseNoAnswer)
			s.disk.Info.HasQuorum, s.disk.Facts.VotesPresent = false, 1
		}, Critical, "not-connected", []string{"1 of 3 votes", "beta and gamma may be off"}},
		{"a vote is not stored", 3, func(s scene) { s.onBeta.Facts.VoteUnstored = true }, Warning, "votes-unwritable", []string{"cannot be stored on beta, and does not count"}},
		{"most votes are not stored", 3, func(s scene) {
			s.disk.Info.HasQuorum, s.disk.Facts.VoteUnstored, s.onBeta.Facts.VoteUnstored = false, true, true
		}, Critical, "votes-unwritable", []string{"cannot be stored on this node and beta", "Make /var/lib/urbd on this node and beta writable"}},
		{"a vote is lost", 3, func(s scene) { s.disk.Facts.VoteLost = true }, OK, "", []string{"has been lost on this node, and does not count"}},
		{"a vote is lost and a node is away", 3, func(s scene) {
			s.loseGamma()
			s.disk.Info.HasQuorum, s.onBeta.Facts.VoteLost = false, true
		}, Critical, "not-connected", []string{"its vote has been lost on beta", "a reboot leaves /var/lib/urbd on beta intact"}},
		{"most votes are lost", 3, func(s scene) {
			s.disk.Info.HasQuorum, s.disk.Facts.VoteLost, s.onBeta.Facts.VoteLost = false, true, true
		}, Critical, "no-quorum", []string{"Nobody knows which disk was written last", "urbdadm primary --force r0"}},
		{"the last current disk was taken away", 2, func(s scene) {
			s.disk.Stats.Guarantee, s.disk.Stats.CurrentUUID = "urbd", 0x1230
			s.disk.Info.DiskState, s.onBeta.Info.DiskState = genl.Outdated, genl.Outdated
		}, Critical, "no-good-data", []string{"configure it again and attach it"}},
		{"a Secondary is cut off", 3, func(s scene) {
			s.loseGamma()
			lose(s.beta, genl.StandAlone, state.CauseDisconnect)
			s.disk.Info.HasQuorum, s.Info.SuspQuorum = false, true
		}, Critical, "not-connected not-connected", []string{"may fall behind", "Run on alpha: urbdadm connect r0:beta"}},
		{"a Primary is cut off", 3, func(s scene) {
			s.disk.Info.HasQuorum, s.Info.SuspQuorum, s.Info.Role = false, true, genl.RolePrimary
		}, Critical, "no-quorum", []string{"Consequences:[suspended]"}},
		{"a Primary was replaced", 3, func(s scene) {
			s.disk.Info.HasQuorum, s.Info.SuspQuorum, s.Info.Role, s.disk.Facts.Replaced = false, true, genl.RolePrimary, true
		}, Critical, "replaced-primary", []string{"promoted in its place", "Run on alpha: urbdadm secondary --force r0"}},
		{"the servers have lost their caches", 2, func(s scene) { s.Info.Role, s.disk.Facts.WritesLost = genl.RolePrimary, true },
			Critical, "writes-lost", []string{"fails every flush", "urbdadm secondary r0"}},
		{"no disk", 2, func(s scene) { s.disk.Info.DiskState = genl.Diskless }, Warning, "no-disk", []string{"urbdadm attach r0/0"}},
		{"the peer has no disk", 2, func(s scene) { s.onBeta.Info.DiskState = genl.Diskless }, Warning, "peer-no-disk", []string{"only good copy", "Run on beta: urbdadm attach r0/0"}},
		{"two new disks", 2, func(s scene) { s.disk.Info.DiskState, s.onBeta.Info.DiskState = genl.Inconsistent, genl.Inconsistent }, Critical, "no-good-data", []string{"If the disks are new, run 'urbdadm primary --force r0'"}},
		{"old data", 2, func(s scene) { s.disk.Info.DiskState = genl.Outdated; lose(s.beta, genl.Connecting, state.CauseNone) }, Critical, "not-connected", []string{"The disk here is Outdated", "Run on beta: urbdadm health r0"}},
		{"a disk has not grown", 2, func(s scene) { s.disk.Facts.Room, s.onBeta.Facts.Room = 600*mib, 512*mib }, OK, "", []string{"room for 600 MiB", "beta's disk /dev/sdb last offered 512 MiB: grow it"}},
		{"the thread hangs", 2, func(s scene) { s.Facts.Unresponsive = true }, Critical, "unresponsive", nil},
	} {
		s := newScene(c.nodes)
		c.change(s)
		report := s.checker()
		var kinds []string
		for _, f := range report.Findings {
			kinds = append(kinds, string(f.Kind))
		}
		text := fmt.Sprintf("%+v", report)
		missing := slices.IndexFunc(c.says, func(words string) bool { return !strings.Contains(text, words) })
		if report.Level != c.level || strings.Join(kinds, " ") != c.kinds || missing >= 0 {
			t.Errorf("%s: want %v, %q and %q, got\n%s", c.name, c.level, c.kinds, c.says, text)
		}
	}
}

// Over all combinations of states, a pair is healthy exactly when both disks are UpToDate and
// replicate. Every finding has all four of its sentences.
func TestHealthyOnlyWithAllCopies(t *testing.T) {
	for conn := genl.StandAlone; conn <= genl.Connected; conn++ {
		for repl := genl.Off; repl <= genl.Behind; repl++ {
			for disks := range 100 {
				s := newScene(2)
				ours, theirs := genl.Disk(disks/10), genl.Disk(disks%10)
				s.beta.Info.State, s.disk.Info.DiskState, s.onBeta.Info = conn, ours, genl.PeerDeviceInfo{ReplState: repl, DiskState: theirs}
				report := s.checker()
				well := conn == genl.Connected && ours == genl.UpToDate && theirs == genl.UpToDate && (repl == genl.Established || repl.Verifying())
				incomplete := slices.ContainsFunc(report.Findings, func(f Finding) bool {
					return f.Reason == "" || f.Doing == "" || f.Risk == "" || f.Next == "" || f.Commands == nil
				})
				if failed := slices.ContainsFunc(report.Checks, func(c Check) bool { return c.Result == Failed }); failed == well {
					t.Fatalf("%v %v %v/%v: the checks disagree: %+v", conn, repl, ours, theirs, report)
				}
				if well != (report.Level == OK) || incomplete {
					t.Fatalf("%v %v %v/%v: %+v", conn, repl, ours, theirs, report)
				}
			}
		}
	}
}

func TestHarms(t *testing.T) {
	detach := func(r *control.Resource) []Harm { return HarmOfLosingDisk(r, 0, true) }
	disconnectBeta := func(r *control.Resource) []Harm { return HarmOfDisconnect(r, []uint32{1}, false) }
	resizeTo := func(size uint64) func(*control.Resource) []Harm {
		return func(r *control.Resource) []Harm { return HarmOfResize(r, 0, size) }
	}
	betaWrites := func(s scene) { s.beta.Info.Role = genl.RolePrimary }
	sparedByBeta := func(s scene) {
		betaWrites(s)
		s.loseGamma()
		s.onBeta.Stats.QuorumWithoutUs = genl.QuorumKept
	}
	withoutQuorum := func(primarysWord string) func(scene) {
		return func(s scene) {
			betaWrites(s)
			s.loseGamma()
			s.disk.Info.HasQuorum, s.onBeta.Stats.QuorumWithoutUs = false, primarysWord
		}
	}
	pairWithQuorum := func(s scene) {
		betaWrites(s)
		s.Opts.Quorum, s.disk.Facts = genl.QuorumMajority, genl.DeviceFacts{Votes: 2, VotesPresent: 2, OthersSurviveDown: true}
	}
	for _, c := range []struct {
		name   string
		nodes  int
		change func(scene)
		step   func(*control.Resource) []Harm
		want   string // "" is no harm.
	}{
		{"a healthy pair", 2, betaWrites, MayStop, ""},
		{"three healthy nodes", 3, betaWrites, MayStop, ""},
		{"the Primary does not reach the third node", 3, func(s scene) {
			betaWrites(s)
			s.onBeta.Stats.QuorumWithoutUs = genl.QuorumLost
		}, MayStop, "beta would lose quorum for r0/0, and I/O there would stop. That lasts until beta is connected to the other nodes too."},
		{"the source of a resync", 2, scene.resync, MayStop, "only good copy of r0/0 that is in reach. That lasts for about 3 minutes more"},
		{"the other disk hangs", 2, func(s scene) { s.onBeta.Facts.SilentMs = 4000 }, MayStop, "beta counts as UpToDate, but does not answer"},
		{"one of two other disks hangs", 3, func(s scene) { s.onBeta.Facts.SilentMs = 4000 }, MayStop, ""},
		{"one of two sources", 3, scene.resync, MayStop, ""},
		{"the target of a resync", 2, func(s scene) { s.disk.Info.DiskState, s.onBeta.Info.ReplState = genl.Inconsistent, genl.SyncTarget }, MayStop, ""},
		{"the peer is away", 2, func(s scene) { lose(s.beta, genl.Connecting, state.CauseNone) }, HarmOfDown, "until beta is connected"},
		{"the disk of a client", 2, func(s scene) { betaWrites(s); s.onBeta.Info.DiskState, s.onBeta.Conf.Bitmap = genl.Diskless, false }, MayStop, "I/O on beta would stop"},
		{"the deciding vote", 3, func(s scene) { betaWrites(s); s.loseGamma() }, HarmOfDown, "beta would lose quorum for r0/0, and I/O there would stop. That lasts until gamma is connected"},
		{"a Primary that reaches more nodes", 3, sparedByBeta, MayStop, "cannot tell whether beta would keep quorum for r0/0 if this node just vanished. The others keep quorum if this node leaves in order first: urbdadm down r0"},
		{"a Primary that reaches more nodes, in order", 3, sparedByBeta, HarmOfDown, ""},
		{"a node without quorum that the Primary needs", 3, withoutQuorum(genl.QuorumLost), MayStop, "beta would lose quorum"},
		{"the same node, in order", 3, withoutQuorum(genl.QuorumLost), HarmOfDown, "beta would lose quorum"},
		{"the same node disconnects", 3, withoutQuorum(genl.QuorumLost), disconnectBeta, "beta would lose quorum"},
		{"a node without quorum that may leave in order", 3, withoutQuorum(genl.QuorumKept), MayStop, "leaves in order first"},
		{"a node without quorum leaves in order", 3, withoutQuorum(genl.QuorumKept), HarmOfDown, ""},
		{"the Primary has no quorum either", 3, withoutQuorum(""), MayStop, ""},
		{"the deciding vote, without a Primary", 3, scene.loseGamma, MayStop, "none of them could become Primary"},
		{"a pair with quorum", 2, pairWithQuorum, MayStop, "leaves in order first: urbdadm down r0"},
		{"a pair with quorum, in order", 2, pairWithQuorum, HarmOfDown, ""},
		{"a state that is not known", 2, func(s scene) { s.Facts.Unresponsive = true }, MayStop, "not known"},
		{"detach beside a good peer", 2, betaWrites, detach, ""},
		{"detach of the only copy", 2, func(s scene) { s.resync(); s.Info.Role = genl.RolePrimary }, detach, "I/O on this node would stop"},
		{"disconnect of a healthy pair", 2, betaWrites, disconnectBeta, ""},
		{"disconnect from our data", 2, func(s scene) { s.Info.Role, s.disk.Info.DiskState = genl.RolePrimary, genl.Diskless }, disconnectBeta, "I/O here would stop"},
		{"disconnect of a Primary that reads here", 2, func(s scene) { betaWrites(s); s.resync() }, disconnectBeta, "I/O on beta would stop"},
		{"disconnect of the deciding vote", 3, func(s scene) { s.Info.Role = genl.RolePrimary; s.loseGamma() }, disconnectBeta, "would lose quorum"},
		{"disconnect of a tie-breaker that the core does not need", 3, func(s scene) {
			s.loseGamma()
			s.Info.Role, s.onBeta.Facts.Decisive, s.onBeta.Info.DiskState, s.onBeta.Conf.Bitmap = genl.RolePrimary, false, genl.Diskless, false
		}, disconnectBeta, ""},
		{"a forced disconnect of all peers", 3, func(s scene) { s.Info.Role = genl.RolePrimary },
			func(r *control.Resource) []Harm { return HarmOfDisconnect(r, []uint32{1, 2}, true) }, "would lose quorum"},
		{"shrinking", 2, func(scene) {}, resizeTo(100 * mib), "from 512 MiB to 100 MiB"},
		{"growing", 2, func(scene) {}, resizeTo(600 * mib), ""},
		{"growing to the disks", 2, func(scene) {}, resizeTo(0), ""},
	} {
		s := newScene(c.nodes)
		c.change(s)
		harms := c.step(s.Resource)
		if (len(harms) == 0) != (c.want == "") || !strings.Contains(fmt.Sprint(harms), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, harms, c.want)
		}
	}
}
