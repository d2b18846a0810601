package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// A Primary that loses a split brain under call-pri-lost-after-sb stays it, as
// with kernels, and the helper is called.
func TestCallPriLost(t *testing.T) {
	r := newRig(t)
	r.net.AfterSB0P, r.net.AfterSB1P = uint32(uuid.ASBDiscardLocal), uint32(uuid.ASBCallHelper)
	r.super = func(sb *md.Superblock) { sb.CurrentUUID = rigUUID + 0x100; sb.Peers[rigPeer].BitmapUUID = rigUUID }
	r.start(ResOpts{})
	r.attach()
	r.bm.Set(0, 0, 5)
	if id := r.command(Command{Kind: CmdPrimary}); r.replies[id] != state.SSSuccess {
		t.Fatalf("primary: %v", r.replies[id])
	}
	r.connect(wire.UUIDs{Current: rigUUID + 0x200, Bitmap: rigUUID, DirtyBits: 3}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.n().state != state.StandAlone || !r.c.Primary() || !r.ran("pri-lost-after-sb") || !r.ran("split-brain") {
		t.Errorf("%v, Primary %v, %v", r.n().state, r.c.Primary(), r.handlers)
	}
}

func (r *rig) ran(name string) bool {
	for _, h := range r.handlers {
		if h.Name == name {
			return true
		}
	}
	return false
}

// A peer's generations suggest that it has written alone after a resync whose end it missed. It may become the target
// only if it discards those writes. A Primary that lost its disk in that state and attaches it again does so, because
// its applications see our data.
func TestOverChanges(t *testing.T) {
	for flags, want := range map[uint64]state.Repl{0: state.Off, wire.UUIDFlagDiscardMyData: state.WFBitMapS} {
		r := newRig(t)
		r.super = func(sb *md.Superblock) {
			sb.CurrentUUID, sb.Peers[rigPeer].BitmapUUID, sb.History[0] = rigUUID+0x200, rigUUID+0x100, rigUUID
		}
		r.start(ResOpts{})
		r.attach()
		r.bm.Set(0, 0, 5)
		r.connect(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID, DirtyBits: 7, Flags: flags}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
		if r.p().repl != want || r.ran("split-brain") != (want == state.Off) {
			t.Errorf("flags %x: %v, want %v; %v", flags, r.p().repl, want, r.handlers)
		}
	}
}

// The same generations, but the peer was invalidated: it is the target, and nothing is lost.
func TestOverChangesInvalidated(t *testing.T) {
	for disk, want := range map[state.Disk]state.Repl{state.UpToDate: state.Off, state.Inconsistent: state.WFBitMapS} {
		r := newRig(t)
		r.super = func(sb *md.Superblock) { sb.CurrentUUID, sb.Peers[rigPeer].BitmapUUID = rigUUID+0x100, rigUUID }
		r.start(ResOpts{})
		r.attach()
		r.bm.Set(0, 0, 5)
		r.connect(wire.UUIDs{Current: rigUUID + 0x200, Bitmap: rigUUID + 0x100, DirtyBits: 7}, rigSectors, peerState(state.Secondary, disk, 8))
		if r.p().repl != want || r.ran("split-brain") != (want == state.Off) {
			t.Errorf("%v: %v, want %v; %v", disk, r.p().repl, want, r.handlers)
		}
	}
}

// A node whose engine has died counts as a Primary before it has resumed, which its peer does not know. If the policies
// then disagree on the target, the nodes find a split brain.
func TestResumedAndPolicies(t *testing.T) {
	for resumed, want := range map[bool]state.Repl{false: state.WFBitMapS, true: state.Off} {
		r := newRig(t)
		r.net.AfterSB0P, r.net.AfterSB1P = uint32(uuid.ASBDiscardLeast), uint32(uuid.ASBViolently)
		r.net.TwoPrimaries, r.net.RRConflict = true, uint32(uuid.ASBViolently)
		r.super = func(sb *md.Superblock) { sb.CurrentUUID = rigUUID + 0x100; sb.Peers[rigPeer].BitmapUUID = rigUUID }
		r.start(ResOpts{})
		r.attach()
		r.bm.Set(0, 0, 5)
		if resumed {
			r.command(Command{Kind: CmdResumePrimary, Exposed: map[int]Shown{0: {UUID: rigUUID + 0x100}}})
		}
		discard := r.net
		discard.DiscardMyData = true
		r.command(Command{Kind: CmdConnect, Peer: rigPeer, Net: &discard})
		r.up(wire.UUIDs{Current: rigUUID + 0x200, Bitmap: rigUUID, DirtyBits: 3}, rigSectors, peerState(state.Primary, state.UpToDate, 8))
		if r.p().repl != want || r.ran("split-brain") != resumed {
			t.Errorf("resumed %v: %v, %v", resumed, r.p().repl, r.handlers)
		}
	}
}

// The peer's handshake uses the role that we have announced. If our present role gives another result, the connection
// must end, because both nodes would be the source.
func TestRoleUntold(t *testing.T) {
	split := wire.UUIDs{Current: rigUUID + 0x200, Bitmap: rigUUID, DirtyBits: 3}
	crashed := wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID, Flags: wire.UUIDFlagCrashedPrimary}
	for _, c := range []struct {
		what    string
		resumed bool // Primary until our engine died
		peer    wire.UUIDs
		want    state.Conn
	}{
		{"resumed, discard-my-data", true, split, state.StandAlone},
		{"promoted meanwhile, discard-my-data", false, split, state.Connecting},
		{"resumed, the peer crashed", true, crashed, state.Connecting},
		{"promoted meanwhile, the peer crashed", false, crashed, state.Connecting},
	} {
		r := newRig(t)
		r.net.AfterSB1P = uint32(uuid.ASBDiscardSecond)
		r.super = func(sb *md.Superblock) { sb.CurrentUUID = rigUUID + 0x100; sb.Peers[rigPeer].BitmapUUID = rigUUID }
		r.start(ResOpts{})
		r.attach()
		if c.resumed {
			r.command(Command{Kind: CmdResumePrimary, Exposed: map[int]Shown{0: {UUID: rigUUID + 0x100}}})
		}
		discard := r.net
		discard.DiscardMyData = true
		r.command(Command{Kind: CmdConnect, Peer: rigPeer, Net: &discard})
		r.step(Event{Kind: EvConnUp, Version: 101, Features: wire.Features84})
		if !c.resumed {
			r.command(Command{Kind: CmdPrimary})
		}
		r.up(c.peer, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
		if r.n().state != c.want || r.ran("split-brain") != (c.want == state.StandAlone) {
			t.Errorf("%s: %v %v, %v", c.what, r.n().state, r.p().repl, r.handlers)
		}
	}
}

// A node whose engine has died does not resume as Primary beside a peer with newer data, although rr-conflict makes it
// reconnect again and again.
func TestResumedRetries(t *testing.T) {
	r := newRig(t)
	r.net.RRConflict = uint32(uuid.ASBRetryConnect)
	r.start(ResOpts{})
	r.attach()
	r.command(Command{Kind: CmdResumePrimary, Exposed: map[int]Shown{0: {UUID: rigUUID}}})
	r.connect(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID, DirtyBits: 3}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if id := r.command(Command{Kind: CmdPrimary}); r.n().state != state.Connecting || r.replies[id] != state.SSTwoPrimaries {
		t.Errorf("%v, primary: %v", r.n().state, r.replies[id])
	}
}
