package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A promotion waits a moment if the peer is Primary, because its demotion may be on its way. If the peer stays Primary,
// the promotion is refused.
func TestPromotionCrossesDemotion(t *testing.T) {
	says := func(r *rig, role state.Role) { r.data(peerState(role, state.UpToDate, uint8(state.Established))) }
	answer := func(r *rig, rv state.RV) { r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(rv)}) }
	for name, c := range map[string]struct {
		before, then func(*rig)
		want         state.RV
	}{
		"demoted": {func(r *rig) { says(r, state.Primary) }, func(r *rig) {
			says(r, state.Secondary)
			answer(r, state.SSSuccess)
		}, state.SSSuccess},
		"demoted, and we knew": {func(*rig) {}, func(r *rig) {
			answer(r, state.SSTwoPrimaries)
			r.ticks()
			answer(r, state.SSSuccess)
		}, state.SSSuccess},
		"lost":          {func(r *rig) { says(r, state.Primary) }, func(r *rig) { r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"}) }, state.SSSuccess},
		"stays Primary": {func(r *rig) { says(r, state.Primary) }, (*rig).ticks, state.SSTwoPrimaries},
	} {
		r := newRig(t)
		r.pair()
		c.before(r)
		id := r.command(Command{Kind: CmdPrimary})
		if r.answers[id] != 0 {
			t.Fatalf("%s: answered at once: %v", name, r.replies[id])
		}
		c.then(r)
		if r.answers[id] != 1 || r.replies[id] != c.want {
			t.Errorf("%s: %d answers, %v", name, r.answers[id], r.replies[id])
		}
	}
}

// While a Primary's engine is replaced, a peer hears that applications have the device open, but only after the
// handshake. A peer that is Primary by then would otherwise refuse the connection.
func TestShownWhileResuming(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.command(Command{Kind: CmdResumePrimary})
	r.attach()
	r.command(Command{Kind: CmdConnect, Peer: rigPeer})
	r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if a, b := r.find(wire.PState, 0).State.Role(), r.last(wire.PState).State.Role(); a != uint8(state.Secondary) || b != uint8(state.Primary) {
		t.Errorf("role %d, then %d", a, b)
	}
	r.command(Command{Kind: CmdSecondary, Force: true})
	if role := r.last(wire.PState).State.Role(); role != uint8(state.Secondary) {
		t.Errorf("role %d after secondary --force", role)
	}
}

// Undoing a promotion without a peer restores the generations, unless something was written or a peer has connected
// since.
func TestPromotionUndone(t *testing.T) {
	write := func(r *rig) { r.request(OpWrite, 0, 0, 4096) }
	meet := func(r *rig) {
		r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.Inconsistent, 8))
	}
	for name, c := range map[string]struct {
		then   func(*rig)
		undone bool
	}{"nothing": {func(*rig) {}, true}, "a write": {write, false}, "a peer": {meet, false}} {
		r := newRig(t)
		r.super = func(sb *md.Superblock) { sb.Flags &^= md.Consistent | md.WasUpToDate }
		r.start(ResOpts{})
		r.attach()
		was := r.gen()
		if id := r.command(Command{Kind: CmdPrimary, Force: true}); r.replies[id] != state.SSSuccess || sameGen(r.gen(), was) {
			t.Fatalf("%s: %v, generation %v", name, r.replies[id], r.gen())
		}
		c.then(r)
		id := r.command(Command{Kind: CmdSecondary, Undo: true})
		r.step(Event{Kind: EvTick})
		same := sameGen(r.gen(), was) && r.d().disk == state.Inconsistent && r.d().store.Generation() == was.Current &&
			r.storedFlags()&md.Consistent == 0
		if r.replies[id] != state.SSSuccess || same != c.undone {
			t.Errorf("%s: %v, %v, generation %v, was %v", name, r.replies[id], r.d().disk, r.gen(), was)
		}
	}
}
