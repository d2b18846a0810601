package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A Primary lost its disk, and then the connection before it heard which generation its
// peer began for that. The peer crashed, so its activity log marks blocks. It has the data
// that applications see, unless it went on alone.
func TestPrimaryWithoutDiskFindsItsData(t *testing.T) {
	for current, want := range map[uint64]state.Conn{lostdisk.Peers(rigUUID): state.Connected, rigUUID + 0x100: state.StandAlone} {
		r := newRig(t)
		r.pair()
		r.promote()
		r.command(Command{Kind: CmdDetach, Force: true})
		r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		r.up(wire.UUIDs{Current: current &^ 1, Bitmap: rigUUID, DirtyBits: 1024, Flags: wire.UUIDFlagCrashedPrimary}, rigSectors,
			peerState(state.Secondary, state.UpToDate, 8))
		if r.n().state != want {
			t.Errorf("%016X: %v, %v", current, r.n().state, r.p().repl)
		}
	}
}

// besideLostDisk is a Secondary whose Primary has just lost its disk.
func besideLostDisk(t *testing.T) *rig {
	r := newRig(t)
	r.pair()
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.Established)))
	r.data(peerState(state.Primary, state.Failed, uint8(state.Established)))
	return r
}

// The Secondary begins the generation that the Primary expects, and another one if it is promoted out of that Primary's
// reach. The lost disk's generation is an ancestor of both.
func TestGenerationBesideLostDisk(t *testing.T) {
	r := besideLostDisk(t)
	if g := r.gen(); g.Current|1 != lostdisk.Peers(rigUUID)|1 || g.Bitmap|1 != rigUUID|1 {
		t.Errorf("beside a lost disk: %v", g)
	}
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if id := r.command(Command{Kind: CmdPrimary}); r.replies[id] != state.SSSuccess {
		t.Fatalf("primary: %v", r.replies[id])
	}
	if g := r.gen(); g.Current|1 == lostdisk.Peers(rigUUID)|1 || g.Bitmap|1 != rigUUID|1 || r.d().store.Generation() != g.Current {
		t.Errorf("promoted alone: %v, on disk %016X", g, r.d().store.Generation())
	}
}

// A Primary has lost its disk and its peer, and attaches the disk again before any write was answered without it. Both
// nodes then prefer its data, although both have begun a generation.
func TestAttachAfterLostConnection(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.command(Command{Kind: CmdDetach, Force: true})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.attach()
	own := r.gen()
	r.up(wire.UUIDs{Current: lostdisk.Peers(rigUUID) &^ 1, Bitmap: rigUUID, DirtyBits: 5}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapS || r.ran("split-brain") {
		t.Errorf("the Primary: %v, %v, %v", r.n().state, r.p().repl, r.handlers)
	}

	r = besideLostDisk(t)
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.up(wire.UUIDs{Current: own.Current, Bitmap: own.Bitmap, DirtyBits: 5}, rigSectors, peerState(state.Primary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapT || r.ran("split-brain") {
		t.Errorf("its peer: %v, %v, %v", r.n().state, r.p().repl, r.handlers)
	}
}

// A peer that was promoted meanwhile may have answered writes: that is split brain.
func TestAttachBesideNewPrimary(t *testing.T) {
	r := besideLostDisk(t)
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.command(Command{Kind: CmdPrimary})
	r.command(Command{Kind: CmdSecondary})
	r.up(wire.UUIDs{Current: lostdisk.Own(rigUUID), Bitmap: rigUUID, DirtyBits: 5}, rigSectors, peerState(state.Primary, state.UpToDate, 8))
	if r.n().state != state.StandAlone || !r.ran("split-brain") {
		t.Errorf("%v, %v, %v", r.n().state, r.p().repl, r.handlers)
	}
}

// A node has answered a write without its disk, and attaches that disk as a lone Secondary. It knows that
// the disk is old, so it is not promoted. Without such a write the disk is as good as before.
func TestDiskThatMissedAWriteIsOutdated(t *testing.T) {
	for writes, want := range map[bool]state.Disk{true: state.Outdated, false: state.UpToDate} {
		r := newRig(t)
		r.pair()
		r.promote()
		r.command(Command{Kind: CmdDetach, Force: true})
		if writes {
			r.request(OpWrite, 0, 0, 4096)
			r.ackWrite()
		}
		r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		r.command(Command{Kind: CmdSecondary})
		r.attach()
		if r.c.role != state.Secondary || r.d().disk != want {
			t.Errorf("writes %v: the node is %v with a disk that is %v", writes, r.c.role, r.d().disk)
		}
	}
}

// The peer has seen the disk as Attaching, and then the attach is refused. The peer is told so.
func TestRefusedAttachIsTold(t *testing.T) {
	r := newRig(t)
	r.diskless()
	r.request(OpWrite, 0, 0, 4096) // The attach waits for this write.
	r.super = func(sb *md.Superblock) { sb.CurrentUUID, sb.Peers[rigPeer].BitmapUUID = rigUUID+0x200, rigUUID }
	r.attach()
	r.command(Command{Kind: CmdPauseSync, Peer: rigPeer})
	if told := r.last(wire.PState).State.Disk(); told != state.Attaching.To84() {
		t.Fatalf("the peer was told disk state %d during the attach", told)
	}
	r.ackWrite()
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 1})
	if told := r.last(wire.PState).State.Disk(); r.d().disk != state.Diskless || told != state.Diskless.To84() {
		t.Errorf("the disk is %v, and the peer was told disk state %d", r.d().disk, told)
	}
}
