package generation

import (
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/replication/uuid/uuidtest"
)

// With one peer a table is uuidtest.Pair, whatever happens, whenever that peer is configured.
func TestOnePeerIsAPair(t *testing.T) {
	const peer = 3
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 1))
		random := func() uint64 { return rng.Uint64() | 1<<40 }
		var one uuidtest.Pair
		var all table
		if seed%2 == 0 {
			all.Add(peer, 0)
		}
		gens := []uuid.Gen{{}}
		kept := []own{all.own}
		for step := range 30 {
			v, primary := random(), rng.IntN(2) == 0
			heard := uuid.Announced{Current: v, Bitmap: random() * uint64(rng.IntN(2)), DirtyBits: uint64(rng.IntN(2))}
			_, known := one.Heard(peer)
			op := rng.IntN(17)
			switch op {
			case 0:
				g := uuid.Gen{Current: v, Bitmap: random() * uint64(rng.IntN(2)), History: [2]uint64{random()}}
				one.Attach(g, primary)
				all.attach(g.Current, g.History, func(int) uint64 { return g.Bitmap }, primary)
			case 1:
				one.Detach()
				all.Detach()
			case 2:
				one.Hear(peer, heard)
				all.Hear(peer, heard)
			case 3:
				one.Forget(peer)
				all.Forget(peer)
			case 4:
				one.NewCurrent(v, primary)
				all.begin(0, v, primary)
			case 5:
				one.AdminNewCurrent(v, primary)
				all.AdminNewCurrent(v, primary)
			case 6:
				one.SkipSync()
				all.DropBitmap(peer)
			case 7:
				one.Self.SetBitmap(v)
				all.CountBitsSince(peer, v)
			case 8:
				if a, b := one.StartSource(peer, v), all.StartSource(peer, v); a != b {
					t.Fatalf("seed %d, step %d: the sync UUID is %x, want %x", seed, step, b, a)
				}
			case 9:
				one.StartTarget(peer, v, primary)
				all.StartTarget(peer, v, primary)
			case 10:
				one.FinishTargetAlone(heard.Gen, primary)
				all.FinishTargetAlone(peer, heard.Gen, primary)
			case 11:
				all.Remove(peer)
			case 12:
				all.Remove(peer)
				all.Add(peer, v)
			case 13:
				gens, kept = append(gens, one.Self), append(kept, all.own)
			case 14:
				i := rng.IntN(len(gens))
				one.Self = gens[i]
				all.back(kept[i])
			case 15:
				one.MarkRole(primary)
				all.MarkRole(primary)
			case 16:
				if !known {
					continue
				}
				switch rng.IntN(4) {
				case 0:
					one.AcceptSkipSync(primary)
					all.AcceptSkipSync(peer, primary)
				case 1:
					one.FinishSource(peer)
					all.FinishSource(peer)
				case 2:
					one.FinishTarget(peer, primary)
					all.FinishTarget(peer, primary)
				case 3:
					in := uuid.Input{Self: uuid.Side{Disk: state.UpToDate}, Peer: uuid.Side{Disk: state.UpToDate}, Link: uuid.Link{Version: 101}}
					also := in
					if a, b := one.Handshake(peer, &in), all.Handshake(peer, &also); a != b {
						t.Fatalf("seed %d, step %d: the handshake says %+v, want %+v", seed, step, b, a)
					}
				}
			}
			was, _ := one.Heard(peer)
			is, _ := all.Heard(peer)
			if all.Toward(peer) != one.Self || all.exposed != one.Exposed || is != was {
				t.Fatalf("seed %d, step %d, operation %d: %v exposes %x, want %v, %x", seed, step, op, all.Toward(peer), all.exposed, one.Self, one.Exposed)
			}
		}
	}
}

// Peers that are lost one after the other lack what came after another generation each; who lacks
// an older one goes on doing so.
func TestSeveralPeers(t *testing.T) {
	var g table
	for n := range 4 {
		g.Add(n, 0)
	}
	g.attach(0x100, [2]uint64{}, func(int) uint64 { return 0 }, false)
	g.begin(nodes.Of(1), 0x200, false)
	g.begin(nodes.Of(1, 2), 0x300, false)
	for n, want := range []uint64{0, 0x100, 0x200, 0} {
		if is := g.Toward(n); is.Bitmap != want || is.Current != 0x300 {
			t.Errorf("toward %d: %v, want bitmap UUID %x", n, is, want)
		}
	}
	if !g.Any(nodes.Of(3), g.HasOurs) || g.Any(nodes.Of(1, 2), g.HasOurs) {
		t.Error("only those that are there have our generation")
	}
}
