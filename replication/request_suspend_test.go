package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// errnoOf returns how a tag's request ended.
func (r *rig) errnoOf(tag uint16) int32 {
	r.t.Helper()
	for _, c := range r.done {
		if c.Tag == tag {
			return c.Errno
		}
	}
	r.t.Fatalf("request %d was not answered", tag)
	return 0
}

func (r *rig) ackWrite() {
	p := r.last(wire.PData)
	r.control(wire.Packet{Code: wire.PWriteAck, Sector: p.Sector, Size: p.DataLen, BlockID: p.BlockID})
}

// suspend-io is answered when reads and writes in flight have ended; new ones
// wait until resume-io.
func TestSuspendDrains(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpRead }
	r.request(OpRead, 1, 64, 4096)
	id := r.command(Command{Kind: CmdSuspendIO})
	r.request(OpWrite, 2, 128, 4096)
	if r.answers[id] != 0 {
		t.Fatal("answered with requests in flight")
	}
	r.ackWrite()
	if r.answers[id] != 0 || !r.completed(0) {
		t.Fatal("the read is still under way")
	}
	r.release()
	if r.replies[id] != state.SSSuccess || r.completed(2) {
		t.Fatalf("%v; the write that came later is done: %v", r.replies[id], r.completed(2))
	}
	r.command(Command{Kind: CmdResumeIO})
	r.ackWrite()
	if r.errnoOf(2) != 0 {
		t.Error("the write that waited failed")
	}
}

// suspend-io does not wait for a peer that is lost meanwhile. resume-io ends the wait too.
func TestSuspendAndLoss(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	id := r.command(Command{Kind: CmdSuspendIO})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if r.replies[id] != state.SSSuccess || r.completed(0) {
		t.Fatalf("%v, completed %v", r.replies[id], r.completed(0))
	}
	r.command(Command{Kind: CmdResumeIO})
	if r.errnoOf(0) != 0 {
		t.Error("our disk had it")
	}
	r.holdDisk = func(DiskIO) bool { return true }
	r.request(OpRead, 1, 0, 4096)
	id = r.command(Command{Kind: CmdSuspendIO})
	r.command(Command{Kind: CmdResumeIO})
	if r.replies[id] != state.SSInterrupted {
		t.Errorf("suspend-io after resume-io: %v", r.replies[id])
	}
	r.release()
}

// secondary --force fails the suspended requests and all later ones with EIO, and demotes. The next handshake sees a
// crashed Primary, and no generation that applications never saw.
func TestForcedDemotion(t *testing.T) {
	r := newRig(t)
	r.net.Fencing = FPStonith
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.request(OpRead, 1, 640, 4096)
	gen := r.gen()
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.request(OpWrite, 2, 128, 4096)
	if r.c.susp&SuspFencing == 0 || r.completed(0) || r.completed(2) {
		t.Fatalf("not frozen: %v", r.c.susp)
	}
	id := r.command(Command{Kind: CmdSecondary})
	if r.replies[id] != state.SSDeviceInUse {
		t.Errorf("secondary with frozen requests: %v", r.replies[id])
	}
	id = r.command(Command{Kind: CmdSecondary, Force: true})
	if r.replies[id] != state.SSSuccess || r.c.role != state.Secondary || r.c.susp != 0 {
		t.Fatalf("%v, %v, suspended %v", r.replies[id], r.c.role, r.c.susp)
	}
	r.request(OpWrite, 3, 128, 4096)
	for _, tag := range []uint16{0, 2, 3} {
		if e := r.errnoOf(tag); e != errIO {
			t.Errorf("request %d: errno %d", tag, e)
		}
	}
	if !r.c.Status().FailIO {
		t.Error("status does not say that I/O fails")
	}
	if r.gen().Bitmap != gen.Bitmap || !r.d().crashed || r.p().weight() == 0 {
		t.Errorf("%+v, crashed %v, %d bits", r.gen(), r.d().crashed, r.p().weight())
	}
	if err := r.c.CheckIdle(); err != nil {
		t.Error(err)
	}
	r.command(Command{Kind: CmdPrimary, Force: true})
	if r.c.Status().FailIO {
		t.Error("I/O fails after a promotion")
	}
}

// secondary --force while an administrator suspended I/O: the suspension stays.
func TestForcedDemotionOfSuspended(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.command(Command{Kind: CmdSuspendIO})
	r.request(OpRead, 0, 0, 4096)
	id := r.command(Command{Kind: CmdSecondary, Force: true})
	if r.replies[id] != state.SSSuccess || r.errnoOf(0) != errIO {
		t.Errorf("%v, errno %d", r.replies[id], r.errnoOf(0))
	}
	if r.c.susp != SuspUser {
		t.Errorf("suspended: %v", r.c.susp)
	}
}

// Even while I/O is suspended, a demotion waits until the peer has acknowledged the writes in flight.
func TestSecondaryWhileSuspended(t *testing.T) {
	r := newRig(t)
	r.net.Protocol = ProtocolA
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.command(Command{Kind: CmdSuspendIO})
	id := r.command(Command{Kind: CmdSecondary})
	if !r.completed(0) || r.c.role != state.Primary {
		t.Fatalf("write done: %v, %v", r.completed(0), r.c.role)
	}
	r.ackTo(wire.PWriteAck, 0)
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	if r.c.role != state.Secondary || r.replies[id] != state.SSSuccess {
		t.Errorf("%v, reply %v", r.c.role, r.replies[id])
	}
}

// A Primary is the target of a resync, and its source has been allowed to detach, because a third disk was good
// at that time. Nothing is read from such a source, so a read of a dirty block waits until it keeps its disk.
func TestReadWaitsWhileTheResyncSourceDetaches(t *testing.T) {
	r := newRig(t)
	r.net.TwoPrimaries = true
	r.target(64)
	r.c.cfg.Options.OnNoData = OnDSuspendIO
	r.promote()
	r.p().leaving = true
	r.request(OpRead, 0, 63*8, 4096)
	if r.completed(0) || r.c.susp != SuspNoData {
		t.Fatalf("the read is answered: %v, and the suspension is %v", r.completed(0), r.c.susp)
	}
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.SyncSource)))
	if r.c.susp != 0 || r.last(wire.PDataRequest) == nil {
		t.Errorf("the suspension is %v, and the read request is %v", r.c.susp, r.last(wire.PDataRequest))
	}
}
