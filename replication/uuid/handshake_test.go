package uuid_test

import (
	"strings"
	"testing"

	. "github.com/urbd/urbd/replication/uuid"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/state"
)

// input is a handshake of two UpToDate Secondaries, to be changed by the rows.
func input(self, peer Side) Input {
	self.Disk, peer.Disk = state.UpToDate, state.UpToDate
	return Input{Self: self, Peer: peer, Link: v101}
}

func same() Input      { return input(side(genA, 0, 0, 0), side(genA, 0, 0, 0)) }
func older() Input     { return input(side(genA, 0, 0, 0), side(genB, genA|1, 0, 0)) }
func newer() Input     { return input(side(genB, genA|1, 0, 0), side(genA, 0, 0, 0)) }
func splitAuto() Input { return input(side(genB, genA, 0, 0), side(genC, genA, 0, 0)) }
func splitHard() Input { return input(side(genB, genE, genA, 0), side(genC, genF, genA, 0)) }

func with(in Input, change func(*Input)) Input { change(&in); return in }

func TestHandshake(t *testing.T) {
	const initial, split = HelperInitialSplitBrain, HelperSplitBrain
	disks := func(mine, theirs state.Disk) func(*Input) {
		return func(in *Input) { in.Self.Disk, in.Peer.Disk = mine, theirs }
	}
	for _, tc := range []struct {
		name    string
		in      Input
		result  Result
		action  Action
		helpers Helpers
		message string
	}{
		{"equal", same(), NoSync, Stay, 0, ""},
		{"newer", newer(), SourceBitmap, BecomeSource, 0, ""},
		{"older", older(), TargetBitmap, BecomeTarget, 0, ""},
		{"fresh toward data", input(side(4, 0, 0, 0), side(genA, 0, 0, 0)), TargetFull, BecomeTarget, 0, ""},
		{"unrelated", input(side(genA, 0, genB, genC), side(genD, 0, genE, genF)), Unrelated, Disconnect, 0, "Unrelated data, aborting!"},
		{"protocol", with(input(side(genA, genB, genC, 0), side(genA, 0, genB, genC)), func(in *Input) { in.Link.Version = 90 }),
			NeedProtocol, Disconnect, 0, "To resolve this both sides have to support at least protocol"},
		{"features", with(input(primary(side(genA, 0, 0, 0)), crashed(side(genA, 0, 0, 0))), func(in *Input) { in.Link.Features = 0 }),
			NeedFeatures, Disconnect, 0, "To resolve this both sides have to support at least protocol and feature flags"},

		{"disks over equal", with(same(), disks(state.UpToDate, state.Inconsistent)), SourceBitmap, BecomeSource, 0, ""},
		{"disks over newer", with(newer(), disks(state.Inconsistent, state.Outdated)), TargetBitmap, BecomeTarget, 0, ""},
		{"disks over split brain", with(splitAuto(), disks(state.Inconsistent, state.UpToDate)), TargetBitmap, BecomeTarget, 0, ""},
		{"disks over hard split brain", with(splitHard(), disks(state.UpToDate, state.Inconsistent)), SourceFull, BecomeSource, 0, ""},
		{"disks over full", with(input(side(4, 0, 0, 0), side(genA, 0, 0, 0)), disks(state.Consistent, state.Inconsistent)), SourceFull, BecomeSource, 0, ""},
		{"both inconsistent", with(same(), disks(state.Inconsistent, state.Inconsistent)), NoSync, Stay, 0, ""},
		{"inconsistent source", with(newer(), disks(state.Inconsistent, state.Inconsistent)), SourceBitmap, Disconnect, 0, "I shall become SyncSource, but I am inconsistent!"},

		{"split brain", splitAuto(), SplitBrainDisconnect, Disconnect, initial | split, "Split-Brain detected but unresolved, dropping connection!"},
		{"hard split brain", with(splitHard(), func(in *Input) { in.Policies.AfterSB0Pri = ASBDiscardLocal }), SplitBrainDisconnect, Disconnect, initial | split,
			"Split-Brain detected but unresolved, dropping connection!"},
		{"always-asbp", with(splitHard(), func(in *Input) { in.Policies.AfterSB0Pri, in.Policies.AlwaysASBP = ASBDiscardLocal, true }),
			TargetFull, BecomeTarget, initial, ""},
		{"discard-my-data", with(splitAuto(), func(in *Input) { in.Self.Flags = FlagDiscardMyData }), TargetBitmap, BecomeTarget, initial, ""},
		{"peer discards", with(splitHard(), func(in *Input) { in.Peer.Flags = FlagDiscardMyData }), SourceBitmap, BecomeSource, initial, ""},
		{"both discard", with(splitAuto(), func(in *Input) { in.Self.Flags, in.Peer.Flags = FlagDiscardMyData, FlagDiscardMyData }),
			SplitBrainDisconnect, Disconnect, initial | split, "Split-Brain detected but unresolved, dropping connection!"},
		{"discard-my-data without split brain", with(newer(), func(in *Input) { in.Self.Flags = FlagDiscardMyData }), SourceBitmap, BecomeSource, 0, ""},

		{"Primary as target", with(older(), func(in *Input) { in.Self.Primary = true }), TargetBitmap, Disconnect, 0, "I shall become SyncTarget, but I am primary!"},
		{"outdated Primary as target", with(older(), func(in *Input) { in.Self.Primary, in.Self.Disk = true, state.Outdated }), TargetBitmap, BecomeTarget, 0, ""},
		{"call-pri-lost", with(older(), func(in *Input) { in.Self.Primary, in.Policies.RRConflict = true, ASBCallHelper }),
			TargetBitmap, Disconnect, HelperPriLost, "I shall become SyncTarget, but I am primary!"},
		{"violently", with(older(), func(in *Input) { in.Self.Primary, in.Policies.RRConflict = true, ASBViolently }), TargetBitmap, BecomeTarget, 0, ""},
		{"retry-connect", with(older(), func(in *Input) { in.Self.Primary, in.Policies.RRConflict = true, ASBRetryConnect }),
			TargetBitmap, Retry, 0, "I shall become SyncTarget, but I am primary!"},
		{"dry run", with(newer(), func(in *Input) { in.DryRun = true }), SourceBitmap, Disconnect, 0, "dry-run connect"},
		{"dry run, nothing", with(same(), func(in *Input) { in.DryRun = true }), NoSync, Disconnect, 0, "dry-run connect"},
	} {
		got := Handshake(&tc.in)
		if got.Result != tc.result || got.Action != tc.action || got.Helpers != tc.helpers || got.Reason.String() != tc.message {
			t.Errorf("%s: %v %v helpers %b %q; want %v %v helpers %b %q", tc.name,
				got.Result, got.Action, got.Helpers, got.Reason, tc.result, tc.action, tc.helpers, tc.message)
		}
		solved := map[string]Solution{"always-asbp": SolvedAuto, "discard-my-data": SolvedManual, "peer discards": SolvedManual}[tc.name]
		if got.Solved != solved {
			t.Errorf("%s: solved %v, want %v", tc.name, got.Solved, solved)
		}
		if moves := got.Action == BecomeSource || got.Action == BecomeTarget; got.SetAllBits != (moves && got.Result.IsFull()) {
			t.Errorf("%s: SetAllBits %v with %v %v", tc.name, got.SetAllBits, got.Result, got.Action)
		}
	}
}

// sb is a split brain: bit 0 of the bitmap UUIDs, dirty bits, roles.
type sb struct {
	wasMine, wasTheirs     uint64
	dirtyMine, dirtyTheirs uint64
	priMine, priTheirs     bool
}

func (s sb) input(p Policies) Input {
	in := input(side(genB, genA|s.wasMine, 0, 0), side(genC, genA|s.wasTheirs, 0, 0))
	in.Self.DirtyBits, in.Peer.DirtyBits = s.dirtyMine, s.dirtyTheirs
	in.Self.Primary, in.Peer.Primary = s.priMine, s.priTheirs
	in.Policies = p
	in.Policies.RRConflict = ASBViolently
	return in
}

func TestAfterSplitBrain(t *testing.T) {
	const none, source, target = SplitBrainDisconnect, SourceBitmap, TargetBitmap
	for _, tc := range []struct {
		p    Policies
		sb   sb
		coin bool
		want Result
	}{
		{Policies{}, sb{}, false, none},
		{Policies{AfterSB0Pri: ASBDiscardYounger}, sb{wasTheirs: 1}, false, target},
		{Policies{AfterSB0Pri: ASBDiscardYounger}, sb{wasMine: 1}, false, source},
		{Policies{AfterSB0Pri: ASBDiscardYounger}, sb{wasMine: 1, wasTheirs: 1, dirtyMine: 5, dirtyTheirs: 3}, false, source},
		{Policies{AfterSB0Pri: ASBDiscardYounger}, sb{dirtyTheirs: 3}, true, target},
		{Policies{AfterSB0Pri: ASBDiscardOlder}, sb{wasTheirs: 1}, false, source},
		{Policies{AfterSB0Pri: ASBDiscardOlder}, sb{wasMine: 1}, false, target},
		{Policies{AfterSB0Pri: ASBDiscardOlder}, sb{}, true, target},
		{Policies{AfterSB0Pri: ASBDiscardOlder}, sb{}, false, source},
		{Policies{AfterSB0Pri: ASBDiscardZero}, sb{}, true, target},
		{Policies{AfterSB0Pri: ASBDiscardZero}, sb{}, false, source},
		{Policies{AfterSB0Pri: ASBDiscardZero}, sb{dirtyMine: 1}, true, source},
		{Policies{AfterSB0Pri: ASBDiscardZero}, sb{dirtyTheirs: 1}, false, target},
		{Policies{AfterSB0Pri: ASBDiscardZero}, sb{dirtyMine: 2, dirtyTheirs: 1}, false, none},
		{Policies{AfterSB0Pri: ASBDiscardLeast}, sb{dirtyMine: 2, dirtyTheirs: 1}, true, source},
		{Policies{AfterSB0Pri: ASBDiscardLeast}, sb{dirtyMine: 1, dirtyTheirs: 2}, false, target},
		{Policies{AfterSB0Pri: ASBDiscardLeast}, sb{dirtyMine: 2, dirtyTheirs: 2}, true, target},
		{Policies{AfterSB0Pri: ASBDiscardLocal}, sb{}, false, target},
		{Policies{AfterSB0Pri: ASBDiscardRemote}, sb{}, false, source},
		{Policies{AfterSB0Pri: ASBConsensus}, sb{}, false, none},

		{Policies{AfterSB0Pri: ASBDiscardLocal}, sb{priMine: true}, false, none},
		{Policies{AfterSB0Pri: ASBDiscardLocal, AfterSB1Pri: ASBConsensus}, sb{priTheirs: true}, false, target},
		{Policies{AfterSB0Pri: ASBDiscardLocal, AfterSB1Pri: ASBConsensus}, sb{priMine: true}, false, none},
		{Policies{AfterSB0Pri: ASBDiscardRemote, AfterSB1Pri: ASBConsensus}, sb{priMine: true}, false, source},
		{Policies{AfterSB0Pri: ASBDiscardRemote, AfterSB1Pri: ASBConsensus}, sb{priTheirs: true}, false, none},
		{Policies{AfterSB0Pri: ASBDiscardLocal, AfterSB1Pri: ASBViolently}, sb{priMine: true}, false, target},
		{Policies{AfterSB1Pri: ASBDiscardSecond}, sb{priMine: true}, false, source},
		{Policies{AfterSB1Pri: ASBDiscardSecond}, sb{priTheirs: true}, false, target},
		{Policies{AfterSB0Pri: ASBDiscardLocal, AfterSB1Pri: ASBCallHelper}, sb{priTheirs: true}, false, target},
		{Policies{AfterSB1Pri: ASBDiscardLocal}, sb{priTheirs: true}, false, none},

		{Policies{AfterSB0Pri: ASBDiscardLocal}, sb{priMine: true, priTheirs: true}, false, none},
		{Policies{AfterSB0Pri: ASBDiscardLocal, AfterSB2Pri: ASBViolently}, sb{priMine: true, priTheirs: true}, false, target},
		{Policies{AfterSB0Pri: ASBDiscardRemote, AfterSB2Pri: ASBCallHelper}, sb{priMine: true, priTheirs: true}, false, source},
		{Policies{AfterSB2Pri: ASBDiscardSecond}, sb{priMine: true, priTheirs: true}, false, none},
	} {
		in := tc.sb.input(tc.p)
		in.Link.ResolveConflicts = tc.coin
		if got := Handshake(&in); got.Result != tc.want {
			t.Errorf("%+v with %+v, coin %v: %v; want %v", tc.p, tc.sb, tc.coin, got.Result, tc.want)
		}
	}
}

func TestDemotion(t *testing.T) {
	for _, s := range []sb{{priMine: true}, {priMine: true, priTheirs: true}} {
		in := s.input(Policies{AfterSB0Pri: ASBDiscardLocal, AfterSB1Pri: ASBCallHelper, AfterSB2Pri: ASBCallHelper})
		in.Policies.RRConflict = ASBDisconnect
		if got := Handshake(&in); got.Action != Demote || got.Helpers != HelperInitialSplitBrain {
			t.Errorf("%+v: %+v; want a demotion", s, got)
		}
		in.Demotion = DemotionDone
		if got := Handshake(&in); got.Action != BecomeTarget || got.Helpers != 0 {
			t.Errorf("%+v, demoted: %+v; want target", s, got)
		}
		in.Demotion = DemotionRefused
		if got := Handshake(&in); got.Action != Disconnect || got.Helpers != HelperPriLostAfterSB|HelperSplitBrain {
			t.Errorf("%+v, not demoted: %+v; want disconnect", s, got)
		}
	}
}

// TestMirroredPolicies: whatever the policies, both nodes solve a split brain
// the same way.
func TestMirroredPolicies(t *testing.T) {
	policy := rapid.Custom(func(t *rapid.T) Policy { return Policy(rapid.IntRange(0, 10).Draw(t, "policy")) })
	rapid.Check(t, func(t *rapid.T) {
		p := Policies{AfterSB0Pri: policy.Draw(t, "0"), AfterSB1Pri: policy.Draw(t, "1"), AfterSB2Pri: policy.Draw(t, "2"), AlwaysASBP: rapid.Bool().Draw(t, "always")}
		in := rapid.SampledFrom([]Input{splitAuto(), splitHard(), newer(), same()}).Draw(t, "generations")
		for _, s := range []*Side{&in.Self, &in.Peer} {
			s.Bitmap |= rapid.Uint64Range(0, 1).Draw(t, "was Primary")
			s.DirtyBits = rapid.Uint64Range(0, 2).Draw(t, "dirty")
			s.Primary = rapid.Bool().Draw(t, "Primary")
			s.Flags = Flags(rapid.Uint64Range(0, 3).Draw(t, "flags"))
			s.Disk = rapid.SampledFrom([]state.Disk{state.Inconsistent, state.Outdated, state.Consistent, state.UpToDate}).Draw(t, "disk")
		}
		in.Policies, in.Demotion = p, DemotionDone
		peer := in
		peer.Self, peer.Peer = in.Peer, in.Self
		peer.Link.ResolveConflicts = true
		peer.Policies.AfterSB0Pri = p.AfterSB0Pri.Mirror()
		if mine, theirs := Handshake(&in), Handshake(&peer); theirs.Result != mine.Result.Mirror() {
			t.Fatalf("%+v\nself %v (%s), peer %v (%s)", in, mine.Result, mine.Reason, theirs.Result, theirs.Reason)
		}
	})
}

func TestPolicyNames(t *testing.T) {
	for p := ASBDisconnect; p <= ASBAutoDiscard; p++ {
		if strings.Contains(p.String(), "Policy") || p.Mirror().Mirror() != p {
			t.Errorf("policy %d: %v, mirror %v", uint8(p), p, p.Mirror())
		}
	}
}
