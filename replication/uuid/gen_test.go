package uuid_test

import (
	"testing"

	. "github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/replication/uuid/uuidtest"

	"github.com/urbd/urbd/replication/state"
)

func TestPrimitives(t *testing.T) {
	g := Gen{genA | 1, genB | 1, [2]uint64{genC, genD}}
	for _, tc := range []struct {
		name string
		do   func(*Gen)
		want Gen
	}{
		{"set current", func(g *Gen) { g.SetCurrent(genE|1, false) }, Gen{genE, genB | 1, [2]uint64{genC, genD}}},
		{"set current, Primary", func(g *Gen) { g.SetCurrent(genE, true) }, Gen{genE | 1, genB | 1, [2]uint64{genC, genD}}},
		{"demote", func(g *Gen) { g.MarkRole(false) }, Gen{genA, genB | 1, [2]uint64{genC, genD}}},
		{"move bitmap", func(g *Gen) { g.MoveBitmap(genE | 1) }, Gen{genA | 1, genE | 1, [2]uint64{genB | 1, genC}}},
		{"move empty bitmap", func(g *Gen) { g.Bitmap = 0; g.MoveBitmap(genE) }, Gen{genA | 1, genE, [2]uint64{genC, genD}}},
		{"set bitmap 0", func(g *Gen) { g.SetBitmap(0) }, Gen{genA | 1, 0, [2]uint64{genB | 1, genC}}},
		{"set bitmap 0 again", func(g *Gen) { g.SetBitmap(0); g.SetBitmap(0) }, Gen{genA | 1, 0, [2]uint64{genB | 1, genC}}},
		{"set bitmap", func(g *Gen) { g.SetBitmap(genE | 1) }, Gen{genA | 1, genE, [2]uint64{genC, genD}}},
		{"new current", func(g *Gen) { g.Bitmap = 0; g.NewCurrent(genE, true) }, Gen{genE | 1, genA | 1, [2]uint64{genC, genD}}},
		{"new current, Secondary", func(g *Gen) { g.Bitmap = 0; g.NewCurrent(genE|1, false) }, Gen{genE, genA | 1, [2]uint64{genC, genD}}},
		{"new-current-uuid", func(g *Gen) { g.MoveBitmap(0); g.NewCurrent(genE, false) }, Gen{genE, genA | 1, [2]uint64{genB | 1, genC}}},
		{"start source", func(g *Gen) { g.StartSource(genE) }, Gen{genA | 1, genB + SyncOffset | 1, [2]uint64{genB | 1, genC}}},
		{"start source, just created", func(g *Gen) { g.Bitmap = JustCreated; g.StartSource(genE) }, Gen{genA | 1, genE, [2]uint64{JustCreated, genC}}},
		{"start source, no bitmap UUID", func(g *Gen) { g.Bitmap = 0; g.StartSource(genE) }, Gen{genA | 1, genE, [2]uint64{genC, genD}}},
		{"start target", func(g *Gen) { g.StartTarget(genE|1, false) }, Gen{genE, 0, [2]uint64{genC, genD}}},
		{"finish source", func(g *Gen) { g.FinishSource(new(Gen)) }, Gen{genA | 1, 0, [2]uint64{genB | 1, genC}}},
		{"finish target", func(g *Gen) { g.FinishTarget(&Gen{genE | 1, genF, [2]uint64{genB, genC}}, false) }, Gen{genE, 0, [2]uint64{genA | 1, genF}}},
	} {
		got := g
		tc.do(&got)
		if got != tc.want {
			t.Errorf("%s: %v; want %v", tc.name, got, tc.want)
		}
	}
}

func TestLostBitmap(t *testing.T) {
	set, unset := Gen{Current: genA, Bitmap: genB}, Gen{Current: genA}
	for _, tc := range []struct {
		name string
		lost bool
		want bool
	}{
		{"set over set", new(set).SetBitmap(genC), true},
		{"set over nothing", new(unset).SetBitmap(genC), false},
		{"clear", new(set).SetBitmap(0), false},
		{"new current over set", new(set).NewCurrent(genC, false), true},
		{"new current", new(unset).NewCurrent(genC, false), false},
	} {
		if tc.lost != tc.want {
			t.Errorf("%s: lost %v; want %v", tc.name, tc.lost, tc.want)
		}
	}
}

func TestWantsNewCurrent(t *testing.T) {
	const up, unknown, outdated, failed = state.UpToDate, state.DUnknown, state.Outdated, state.Failed
	for _, tc := range []struct {
		name          string
		before, after uuidtest.View
		bitmap        uint64
		want          bool
	}{
		{"Primary loses its peer", view(true, false, up, up), view(true, false, up, unknown), 0, true},
		{"Primary loses a sync target", view(true, false, up, state.Inconsistent), view(true, false, up, unknown), 0, true},
		{"generation open already", view(true, false, up, up), view(true, false, up, unknown), genA, false},
		{"Secondary loses its peer", view(false, true, up, up), view(false, false, up, unknown), 0, false},
		{"own disk not UpToDate", view(true, false, state.Consistent, up), view(true, false, state.Consistent, unknown), 0, false},
		{"peer's disk fails", view(true, false, up, up), view(true, false, up, failed), 0, true},
		{"Primary peer's disk fails", view(false, true, up, up), view(false, true, up, failed), 0, true},
		{"peer becomes Outdated", view(true, false, up, up), view(true, false, up, outdated), 0, true},
		{"lost peer is outdated", view(true, false, up, unknown), view(true, false, up, outdated), 0, true},
		{"lost peer comes back diskless", view(true, false, up, unknown), view(true, false, up, state.Diskless), 0, true},
		{"lost peer comes back", view(true, false, up, unknown), view(true, false, up, up), 0, false},
		{"outdated peer gets lost", view(true, false, up, outdated), view(true, false, up, unknown), 0, false},
		{"diskless peer gets lost", view(true, false, up, state.Diskless), view(true, false, up, unknown), 0, false},
		{"diskless peer becomes Primary", view(false, false, up, state.Diskless), view(false, true, up, state.Diskless), 0, true},
		{"diskless Primary stays", view(false, true, up, state.Diskless), view(false, true, up, state.Diskless), 0, false},
		{"diskless peer becomes Primary, generation open", view(false, false, up, state.Diskless), view(false, true, up, state.Diskless), genA, false},
		{"peer with disk becomes Primary", view(false, false, up, up), view(false, true, up, up), 0, false},
	} {
		if got := uuidtest.WantsNewCurrent(tc.before, tc.after, tc.bitmap); got != tc.want {
			t.Errorf("%s: %v; want %v", tc.name, got, tc.want)
		}
	}
}

func TestPromotionWantsNewCurrent(t *testing.T) {
	for _, tc := range []struct {
		connected bool
		peer      state.Disk
		bitmap    uint64
		forced    bool
		want      bool
	}{
		{true, state.UpToDate, 0, false, false},
		{true, state.UpToDate, genA, true, true},
		{true, state.Inconsistent, 0, false, false},
		{true, state.Failed, 0, false, true},
		{true, state.Diskless, genA, false, false},
		{false, state.DUnknown, 0, false, true},
		{false, state.DUnknown, genA, false, false},
	} {
		if got := PromotionWantsNewCurrent(tc.connected, tc.peer, tc.bitmap, tc.forced); got != tc.want {
			t.Errorf("%+v: %v", tc, got)
		}
	}
}

func TestSkipsSync(t *testing.T) {
	fresh := Gen{Current: JustCreated}
	if !v101.SkipsSync(fresh, FlagSkipInitialSync) || v101.SkipsSync(fresh, 0) ||
		v101.SkipsSync(Gen{Current: genA}, FlagSkipInitialSync) || (Link{Version: 89}).SkipsSync(fresh, FlagSkipInitialSync) {
		t.Error("initial sync: skipped when it must not be, or the other way round")
	}
	if NegotiatingDisk(FlagInconsistent) != state.Inconsistent || NegotiatingDisk(0) != state.Consistent {
		t.Error("a Negotiating peer's disk is taken for the wrong one")
	}
}

// TestOverChanges: b finished its resync, a did not notice and wrote on, b was
// promoted.
func TestOverChanges(t *testing.T) {
	a, b := side(genA, genB, genC, 0), side(genD, genA, genB, genC)
	for _, tc := range []struct {
		dirty uint64
		want  bool
	}{{0, false}, {1, true}} {
		a.DirtyBits, b.DirtyBits = tc.dirty, 7
		va, vb := Compare(&a, &b, v101), Compare(&b, &a, v101)
		if va.Rule != 50 || vb.Rule != 70 || va.OverChanges(&a, &b) != tc.want || vb.OverChanges(&b, &a) != tc.want {
			t.Errorf("%d bits: %v, %v; want %v", tc.dirty, va, vb, tc.want)
		}
	}
}

func view(primary, peerPrimary bool, disk, peerDisk state.Disk) uuidtest.View {
	return uuidtest.View{Primary: primary, PeerPrimary: peerPrimary, Disk: disk, PeerDisk: peerDisk}
}
