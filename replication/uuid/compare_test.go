package uuid_test

import (
	"fmt"
	"slices"
	"testing"

	. "github.com/urbd/urbd/replication/uuid"

	"github.com/urbd/urbd/replication/internal/lostdisk"
)

// UUIDs of the tables; bit 0 differs on purpose between uses of one generation.
const (
	genA uint64 = 0xA0A0000000000010
	genB uint64 = 0xB0B0000000000020
	genC uint64 = 0xC0C0000000000030
	genD uint64 = 0xD0D0000000000040
	genE uint64 = 0xE0E0000000000050
	genF uint64 = 0xF0F0000000000060
)

func side(current, bitmap, h0, h1 uint64) Side {
	return Side{Gen: Gen{current, bitmap, [2]uint64{h0, h1}}}
}

func crashed(s Side) Side { s.Flags |= FlagCrashedPrimary; return s }
func primary(s Side) Side { s.Primary = true; return s }

type rule struct {
	name       string
	self, peer Side
	link       Link
	want       Verdict
	mirror     Verdict // what the peer finds; Result by Mirror unless set
}

var (
	v101     = Link{Version: 101, Features: FeatureWSame}
	v101coin = Link{Version: 101, Features: FeatureWSame, ResolveConflicts: true}
)

// rules lists every row of drbd_uuid_compare, from one side; TestRules takes
// the other side as well, so rule 34 tests 35, 50 tests 70, and so on.
var rules = []rule{
	{"10 both just created", side(JustCreated, 0, 0, 0), side(JustCreated|1, 0, 0, 0), v101,
		Verdict{Result: NoSync, Rule: 10}, Verdict{Rule: 10}},
	{"20 self just created", side(JustCreated, 0, 0, 0), side(genA, 0, 0, 0), v101,
		Verdict{Result: TargetFull, Rule: 20}, Verdict{Rule: 30}},
	{"20 self without any", side(0, 0, 0, 0), side(genA, genB, 0, 0), v101,
		Verdict{Result: TargetFull, Rule: 20}, Verdict{Rule: 30}},
	{"34 self missed the end of the resync", side(genA|1, genB|1, genC, 0), side(genA, 0, genB, genC|1), v101,
		Verdict{Result: SourceBitmap, Rule: 34, Correction: CorrectOwnFinish},
		Verdict{Rule: 35, Correction: CorrectPeerFinish}},
	{"34 below 91", side(genA, genB, genC, 0), side(genA, 0, genB, genC), Link{Version: 90},
		Verdict{Result: NeedProtocol, Rule: 34, NeedVersion: 91}, Verdict{Rule: 35, NeedVersion: 91}},
	{"36 peer failed to store the sync UUID", side(genA, genB, genC, 0), side(genA|1, 0, genC, 0), v101,
		Verdict{Result: SourceBitmap, Rule: 36}, Verdict{Rule: 37}},
	{"36 below 91", side(genA, genB, genC, 0), side(genA, 0, genD, 0), Link{Version: 90},
		Verdict{Result: NeedProtocol, Rule: 36, NeedVersion: 91}, Verdict{Rule: 37, NeedVersion: 91}},
	{"40 nothing happened", side(genA|1, 0, genB, genC), side(genA, 0, genB, genC), v101,
		Verdict{Result: NoSync, Rule: 40}, Verdict{Rule: 40}},
	{"40 both have a bitmap UUID", side(genA, genB, 0, 0), side(genA, genC, 0, 0), v101,
		Verdict{Result: NoSync, Rule: 40}, Verdict{Rule: 40}},
	{"40 self crashed", crashed(side(genA|1, 0, 0, 0)), side(genA, 0, 0, 0), v101,
		Verdict{Result: SourceBitmap, Rule: 40}, Verdict{Rule: 40}},
	{"40 both crashed, connecting side", crashed(side(genA, 0, 0, 0)), crashed(side(genA, 0, 0, 0)), v101,
		Verdict{Result: SourceBitmap, Rule: 40}, Verdict{Rule: 40}},
	{"40 both crashed, accepting side", crashed(side(genA, 0, 0, 0)), crashed(side(genA, 0, 0, 0)), v101coin,
		Verdict{Result: TargetBitmap, Rule: 40}, Verdict{Rule: 40}},
	{"41 self Primary now", primary(side(genA, 0, 0, 0)), crashed(side(genA, 0, 0, 0)), v101,
		Verdict{Result: SourceBitmap, Rule: 41}, Verdict{Rule: 41}},
	{"41 both Primary now", primary(crashed(side(genA, 0, 0, 0))), primary(side(genA, 0, 0, 0)), v101,
		Verdict{Result: SplitBrainDisconnect, Rule: 41}, Verdict{Rule: 41}},
	{"41 without FF_WSAME", primary(side(genA, 0, 0, 0)), crashed(side(genA, 0, 0, 0)), Link{Version: 101, Features: 3},
		Verdict{Result: NeedFeatures, Rule: 41, NeedVersion: 101, NeedFeatures: 4},
		Verdict{Rule: 41, NeedVersion: 101, NeedFeatures: 4}},
	{"50 peer wrote alone", side(genA, 0, 0, 0), side(genB, genA|1, 0, 0), v101,
		Verdict{Result: TargetBitmap, Rule: 50}, Verdict{Rule: 70}},
	{"51 P_SYNC_UUID got lost", side(genA, 0, genE, 0), side(genB, genA+SyncOffset, genA|1, genF), v101,
		Verdict{Result: TargetBitmap, Rule: 51, Correction: CorrectPeerStart},
		Verdict{Rule: 71, Correction: CorrectOwnStart}},
	{"51 P_SYNC_UUID got lost, below 96", side(genA, 0, genF, 0), side(genB, genD, genA, genF), Link{Version: 95},
		Verdict{Result: TargetBitmap, Rule: 51, Correction: CorrectPeerStart},
		Verdict{Rule: 71, Correction: CorrectOwnStart}},
	{"51 below 91", side(genA, 0, genF, 0), side(genB, genD, genA, genF), Link{Version: 90},
		Verdict{Result: NeedProtocol, Rule: 51, NeedVersion: 91}, Verdict{Rule: 71, NeedVersion: 91}},
	{"60 newest history", side(genA, 0, 0, 0), side(genB, genC, genA, 0), v101,
		Verdict{Result: TargetFull, Rule: 60}, Verdict{Rule: 80}},
	{"60 oldest history", side(genA, 0, 0, 0), side(genB, 0, genC, genA), v101,
		Verdict{Result: TargetFull, Rule: 60}, Verdict{Rule: 80}},
	{"60 not 51 below 96 with other history", side(genA, 0, genE, 0), side(genB, genA+SyncOffset, genA, genF), Link{Version: 95},
		Verdict{Result: TargetFull, Rule: 60}, Verdict{Rule: 80}},
	{"90 common start", side(genA, genC|1, 0, 0), side(genB, genC, 0, 0), v101,
		Verdict{Result: SplitBrainAuto, Rule: 90}, Verdict{Rule: 90}},
	{"90 ours alone: a Primary that has its disk back", side(lostdisk.Own(genB), genB, genC, genD), side(lostdisk.Peers(genB), genB|1, genC, genD), v101,
		Verdict{Result: SourceBitmap, Rule: 90}, Verdict{Rule: 90}},
	{"90 the same, and its P_SYNC_UUID was lost", side(lostdisk.Own(genB), genB+SyncOffset, genB, genC), side(lostdisk.Peers(genB), genB, genC, genD), v101,
		Verdict{Result: SourceBitmap, Rule: 90, Correction: CorrectOwnStart}, Verdict{Rule: 90, Correction: CorrectPeerStart}},
	{"100 common history", side(genA, genC, genE, genD), side(genB, genF, genD|1, genA+2), v101,
		Verdict{Result: SplitBrainDisconnect, Rule: 100}, Verdict{Rule: 100}},
	{"100 empty histories", side(genA, 0, 0, 0), side(genB, 0, 0, 0), v101,
		Verdict{Result: SplitBrainDisconnect, Rule: 100}, Verdict{Rule: 100}},
	{"unrelated", side(genA, 0, genB, genC), side(genD, 0, genE, genF), v101,
		Verdict{Result: Unrelated}, Verdict{}},
}

// rulesOfDRBD is every number that drbd_uuid_compare can report.
var rulesOfDRBD = []int{10, 20, 30, 34, 35, 36, 37, 40, 41, 50, 51, 60, 70, 71, 80, 90, 100}

func TestRules(t *testing.T) {
	hits := map[int][]string{}
	check := func(name string, self, peer Side, link Link, want Verdict) {
		got := Compare(&self, &peer, link)
		if got != want {
			t.Errorf("%s: Compare = %+v; want %+v", name, got, want)
		}
		hits[got.Rule] = append(hits[got.Rule], fmt.Sprintf("%s (%v)", name, got.Result))
	}
	for _, r := range rules {
		r.mirror.Result = r.want.Result.Mirror()
		check(r.name, r.self, r.peer, r.link, r.want)
		r.link.ResolveConflicts = !r.link.ResolveConflicts
		check(r.name+", seen by the peer", r.peer, r.self, r.link, r.mirror)
	}
	for _, n := range rulesOfDRBD {
		if len(hits[n]) == 0 {
			t.Errorf("rule %d: not tested", n)
		}
		for i, h := range hits[n] {
			if i == 0 {
				t.Logf("rule %3d  %s", n, h)
			} else {
				t.Logf("          %s", h)
			}
		}
	}
	for n := range hits {
		if n != 0 && !slices.Contains(rulesOfDRBD, n) {
			t.Errorf("rule %d: DRBD has no such rule", n)
		}
	}
}

func TestCorrect(t *testing.T) {
	for _, tc := range []struct {
		rule       int
		self, peer Side
		wantSelf   Gen
		wantPeer   Gen
	}{
		{34, side(genA|1, genB|1, genC, genD), side(genA, 0, genB, genC),
			Gen{genA | 1, 0, [2]uint64{genB | 1, genC}}, Gen{genA, 0, [2]uint64{genB, genC}}},
		{35, side(genA, 0, genB, genC), side(genA|1, genB|1, genC, genD),
			Gen{genA, 0, [2]uint64{genB, genC}}, Gen{genA | 1, 0, [2]uint64{genB | 1, genC}}},
		{51, side(genA, 0, 0, 0), side(genB, genA+SyncOffset, genA|1, genF),
			Gen{genA, 0, [2]uint64{}}, Gen{genB, genA | 1, [2]uint64{genF, genF}}},
		{71, side(genB, genA+SyncOffset, genA|1, 0), side(genA, 0, 0, 0),
			Gen{genB, genA | 1, [2]uint64{}}, Gen{genA, 0, [2]uint64{}}},
		{50, side(genA, 0, 0, 0), side(genB, genA, 0, 0),
			Gen{genA, 0, [2]uint64{}}, Gen{genB, genA, [2]uint64{}}},
	} {
		v := Compare(&tc.self, &tc.peer, v101)
		v.Correct(&tc.self.Gen, &tc.peer.Gen)
		if v.Rule != tc.rule || tc.self.Gen != tc.wantSelf || tc.peer.Gen != tc.wantPeer {
			t.Errorf("rule %d: by rule %d self %v, peer %v; want %v, %v", tc.rule, v.Rule, tc.self.Gen, tc.peer.Gen, tc.wantSelf, tc.wantPeer)
		}
	}
}
