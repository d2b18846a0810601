package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// resuming is a node that was Primary until its engine died, with a write and a read that
// the kernel delivered before it is Primary again.
func resuming(t *testing.T) *rig {
	r := newRig(t)
	r.disk.ALUpdates = false // else a write waits for the superblock that the log needs
	r.start(ResOpts{})
	r.attach()
	r.command(Command{Kind: CmdResumePrimary, Exposed: map[int]Shown{0: {UUID: rigUUID}}})
	r.request(OpWrite, 0, 0, 4096)
	r.request(OpRead, 1, 64, 4096)
	r.step(Event{Kind: EvTick})
	if r.completed(0) || r.completed(1) {
		t.Fatalf("requests do not wait until the node is Primary again: %+v", r.done)
	}
	return r
}

// The waiting requests start once the node is Primary again, and writes once its superblock says so.
func TestResumeStartsWhatWaited(t *testing.T) {
	r := resuming(t)
	r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.holdMeta = true
	r.holdDisk = func(io DiskIO) bool {
		if io.Op == OpWrite && r.storedFlags()&md.PrimaryInd == 0 {
			t.Error("a write before PRIMARY_IND is on the disk")
		}
		return false
	}
	id := r.command(Command{Kind: CmdPrimary})
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	for len(r.metas) > 0 {
		m := r.metas[0]
		r.metas = r.metas[1:]
		r.endMeta(m)
		r.step(Event{Kind: EvTick})
	}
	r.ackWrite()
	if r.replies[id] != state.SSSuccess || r.errnoOf(0) != 0 || r.errnoOf(1) != 0 {
		t.Errorf("primary: %v, completed %+v", r.replies[id], r.done)
	}
}

// Only secondary --force fails the waiting requests.
func TestResumeGivenUp(t *testing.T) {
	r := resuming(t)
	if id := r.command(Command{Kind: CmdSecondary}); r.replies[id] != state.SSDeviceInUse || len(r.done) > 0 {
		t.Errorf("secondary: %v, completed %+v", r.replies[id], r.done)
	}
	if id := r.command(Command{Kind: CmdSecondary, Force: true}); !r.replies[id].OK() || r.errnoOf(0) != errIO || r.errnoOf(1) != errIO {
		t.Errorf("secondary --force: %v, completed %+v", r.replies[id], r.done)
	}
}

// A Secondary serves no request.
func TestSecondaryRefusesRequests(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.request(OpWrite, 0, 0, 4096)
	r.request(OpRead, 1, 64, 4096)
	if r.errnoOf(0) != errIO || r.errnoOf(1) != errIO {
		t.Errorf("completed %+v", r.done)
	}
}

// A generation counts as shown when it is on disk. An engine that dies before then leaves a disk without it. One that
// dies just after leaves a disk that is ahead of the journal.
func TestResumeAroundNewGeneration(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.holdMeta = true
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.step(Event{Kind: EvTick})
	began := r.gen()
	if _, is, _ := r.c.Shown(0); !uuid.Same(is.UUID, rigUUID) || uuid.Same(began.Current, rigUUID) {
		t.Errorf("%x is shown while %v is being written", is.UUID, began)
	}
	r.release()
	if _, is, _ := r.c.Shown(0); is.UUID != began.Current {
		t.Errorf("%x is shown, %v is on disk", is.UUID, began)
	}
	next := newRig(t)
	next.start(ResOpts{})
	next.super = func(sb *md.Superblock) {
		sb.CurrentUUID, sb.Peers[rigPeer].BitmapUUID = began.Current, began.Bitmap
	}
	next.attach()
	next.command(Command{Kind: CmdResumePrimary, Exposed: map[int]Shown{0: {UUID: rigUUID | 1}}})
	if next.d().disk != state.UpToDate {
		t.Errorf("the disk has all that applications saw, and is %v", next.d().disk)
	}
}

// A Primary that is a resync target shows its peer's data. The next engine must know that, or it would refuse the peer.
func TestResumedTargetShowsPeersData(t *testing.T) {
	r := newRig(t)
	r.net.TwoPrimaries = true
	r.start(ResOpts{})
	r.attach()
	r.command(Command{Kind: CmdResumePrimary, Exposed: map[int]Shown{0: {UUID: rigUUID}}})
	r.holdBefore = true
	r.connect(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID, DirtyBits: 3}, rigSectors, peerState(state.Primary, state.UpToDate, 8))
	id := r.command(Command{Kind: CmdPrimary})
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	if _, is, _ := r.c.Shown(0); r.replies[id] != state.SSSuccess || !uuid.Same(is.UUID, rigUUID+0x100) {
		t.Errorf("%v, the disk is %v, %v: %x is shown", r.replies[id], r.d().disk, r.p().repl, is.UUID)
	}
}
