package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// ackedAlone returns a Primary with a write that the peer has done and our disk has not yet.
func ackedAlone(t *testing.T) *rig {
	r := newRig(t)
	r.pair()
	r.promote()
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
	r.request(OpWrite, 0, 0, 4096)
	r.ackWrite()
	return r
}

// A write that only the peer has succeeds as long as the peer is connected. It fails if our disk fails it after we have
// gone on without the peer, because the peer's replica is then the old one.
func TestAckOfLostPeer(t *testing.T) {
	for _, lost := range []bool{false, true} {
		r := ackedAlone(t)
		want := int32(0)
		if lost {
			r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
			want = errIO
		}
		r.failDisk()
		if e := r.errnoOf(0); e != want || r.d().gens.LacksWrites() == lost {
			t.Errorf("lost %v: errno %d, others have newer data: %v", lost, e, r.d().gens.LacksWrites())
		}
	}
}

// Under protocol A a write counts as done when TCP has taken it. If our disk has failed it, it waits until the peer has
// it on its disk.
func TestFailedWriteOnItsWay(t *testing.T) {
	for _, proto := range []Protocol{ProtocolA, ProtocolB} {
		for _, lost := range []bool{false, true} {
			r := newRig(t)
			r.net.Protocol = proto
			r.pair()
			r.promote()
			r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
			r.request(OpWrite, 0, 0, 4096)
			if proto == ProtocolB {
				r.ackTo(wire.PRecvAck, 0)
			}
			r.failDisk()
			if r.completed(0) {
				t.Fatalf("protocol %d: answered before any disk has it", proto)
			}
			want := int32(0)
			if lost {
				r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
				want = errIO
			} else {
				r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 1})
			}
			if e := r.errnoOf(0); e != want {
				t.Errorf("protocol %d, lost %v: errno %d", proto, lost, e)
			}
		}
	}
}

// The write also fails if the peer is about to be overwritten from our disk, because no node would have it afterwards.
func TestAckOfInvalidatedPeer(t *testing.T) {
	r := ackedAlone(t)
	r.command(Command{Kind: CmdInvalidatePeer, Peer: rigPeer})
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	if r.p().repl != state.SyncSource {
		t.Fatal(r.p().repl)
	}
	r.failDisk()
	if e := r.errnoOf(0); e != errIO || r.d().gens.LacksWrites() {
		t.Errorf("errno %d, others have newer data: %v", e, r.d().gens.LacksWrites())
	}
}

// Under pass_on a write error makes our disk Inconsistent only if a peer whose data count has that write. Otherwise the
// next handshake would overwrite the newest data.
func TestWriteErrorPassedOn(t *testing.T) {
	lost := func(r *rig) { r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"}) }
	for name, c := range map[string]struct {
		before, between func(*rig) // the write, and its end
		want            state.Disk
	}{
		"in touch":          {want: state.Inconsistent},
		"alone":             {before: lost, want: state.UpToDate},
		"alone since":       {between: lost, want: state.UpToDate},
		"the peer detached": {between: func(r *rig) { r.data(peerState(state.Secondary, state.Diskless, 10)) }, want: state.UpToDate},
	} {
		r := newRig(t)
		r.disk.OnIOError = EPPassOn
		r.pair()
		r.promote()
		if c.before != nil {
			c.before(r)
		}
		r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
		r.request(OpWrite, 0, 0, 4096)
		if c.before == nil {
			r.ackWrite()
		}
		if c.between != nil {
			c.between(r)
		}
		r.failDisk()
		if r.d().disk != c.want || r.p().weight() == 0 {
			t.Errorf("%s: %v, %d bits; want %v", name, r.d().disk, r.p().weight(), c.want)
		}
	}
}

// A write or flush that our disk has failed is not answered before the superblock says that the peer's disk counts.
// Otherwise ours would overwrite it after a crash of both nodes.
func TestErrorIsRecorded(t *testing.T) {
	for policy, disk := range map[OnIOError]state.Disk{EPPassOn: state.Inconsistent, EPDetach: state.Failed} {
		for _, op := range []Op{OpWrite, OpFlush} {
			r := newRig(t)
			r.disk.OnIOError, r.net.TwoPrimaries, r.volatile = policy, true, true
			r.pair()
			r.promote()
			r.data(peerState(state.Primary, state.UpToDate, uint8(state.Established)))
			r.holdDisk = func(io DiskIO) bool { return io.Op == op }
			r.request(OpWrite, 0, 0, 4096)
			r.ackWrite()
			if op == OpFlush {
				r.request(OpFlush, 1, 0, 0)
				r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 1})
			}
			tag := uint16(len(r.done))
			r.holdMeta = true
			r.endDisk(r.ios[0], errIO)
			r.ios, r.holdDisk = nil, nil
			r.step(Event{Kind: EvTick})
			want := disk
			if op == OpFlush { // A failed flush is never passed on.
				want = state.Failed
			}
			if r.d().disk != want || r.completed(tag) {
				t.Errorf("%v: %v, answered too early: %v", op, r.d().disk, r.completed(tag))
			}
			r.release()
			if e := r.errnoOf(tag); e != 0 || r.storedFlags()&md.Consistent != 0 {
				t.Errorf("%v: errno %d, flags on disk %x", op, e, r.storedFlags())
			}
		}
	}
}

// A write of a peer that fails makes our disk Inconsistent only if the peer has a disk.
func TestPeerWriteErrorPassedOn(t *testing.T) {
	for peer, want := range map[state.Disk]state.Disk{state.UpToDate: state.Inconsistent, state.Diskless: state.UpToDate} {
		r := newRig(t)
		r.disk.OnIOError = EPPassOn
		r.pair()
		r.data(peerState(state.Primary, peer, uint8(state.Established)))
		r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
		r.theirs(0, 4096, 77, 1)
		r.failDisk()
		if r.d().disk != want || r.last(wire.PNegAck) == nil || r.p().weight() == 0 {
			t.Errorf("peer %v: %v, %d bits; want %v", peer, r.d().disk, r.p().weight(), want)
		}
	}
}

// A disk that misses a write does not stay UpToDate for an online verify, which ends on both
// nodes.
func TestWriteErrorDuringVerify(t *testing.T) {
	r := newRig(t)
	r.disk.OnIOError, r.net.VerifyAlg = EPPassOn, "crc32c"
	r.pair()
	r.promote()
	r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.VerifyS))})
	if r.p().repl != state.VerifyT {
		t.Fatal(r.p().repl)
	}
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
	r.request(OpWrite, 0, 0, 4096)
	r.ackWrite()
	r.failDisk()
	said := r.last(wire.PState)
	if r.d().disk != state.Inconsistent || r.p().repl != state.Established || said.State.Disk() != state.Inconsistent.To84() {
		t.Errorf("VerifyT: %v, %v, said %+v", r.d().disk, r.p().repl, said)
	}
	r = verifier(t)
	r.data(peerState(state.Primary, state.Inconsistent, uint8(state.Established)))
	if r.p().disk != state.Inconsistent || r.p().repl != state.Established {
		t.Errorf("VerifyS: peer %v, %v", r.p().disk, r.p().repl)
	}
}

// A diskless Primary refuses the writes of another Primary. If that one has good data, they are newer from then on, and
// our old disk cannot be attached without them.
func TestDiskMissesPeersWrites(t *testing.T) {
	for _, disk := range []state.Disk{state.UpToDate, state.Inconsistent} {
		r := dual(t, true)
		r.data(peerState(state.Primary, disk, uint8(state.Established)))
		r.command(Command{Kind: CmdDetach, Force: true})
		r.theirs(0, 4096, 77, 1)
		if r.last(wire.PNegAck) == nil {
			t.Fatal("the write was taken")
		}
		r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		if id := r.attach(); r.d().disk.HasData() == (disk == state.UpToDate) {
			t.Errorf("peer %v: %v, reply %v", disk, r.d().disk, r.replies[id])
		}
	}
}

// A Primary whose write is refused begins a generation before it answers, whatever role the peer has. The
// news that the peer's disk is gone comes on the other stream, perhaps too late.
func TestRefusedWriteBeginsAGeneration(t *testing.T) {
	for _, role := range []state.Role{state.Secondary, state.Primary} {
		r := dual(t, true)
		r.data(peerState(role, state.UpToDate, uint8(state.Established)))
		r.request(OpWrite, 0, 0, 4096)
		r.holdMeta = true
		r.ackTo(wire.PNegAck, 0)
		if begun := r.gen().Bitmap != 0; !begun || r.completed(0) {
			t.Errorf("peer %v: new generation %v, answered %v", role, begun, r.completed(0))
		}
		r.holdMeta = false
		for _, m := range r.metas {
			r.endMeta(m)
		}
		r.step(Event{Kind: EvTick})
		if !r.completed(0) {
			t.Errorf("peer %v: not answered", role)
		}
	}
}

// Our disk fails a flush and may have lost an answered write with its cache. The peer has flushed that write, so
// the flush succeeds. Our disk then lacks data that applications rely on, and is refused while the peer is away.
func TestDiskIsRefusedAfterAFlushThatOnlyThePeerDid(t *testing.T) {
	r := newRig(t)
	r.volatile = true
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	r.ackWrite()
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpFlush }
	r.request(OpFlush, 1, 0, 0)
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	r.failDisk()
	r.release()
	if e := r.errnoOf(1); e != 0 || r.d().disk != state.Diskless {
		t.Fatalf("the flush has errno %d, and the disk is %v", e, r.d().disk)
	}
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.attach()
	if r.d().disk != state.Diskless {
		t.Errorf("the disk is %v", r.d().disk)
	}
}

// Under protocol A the Primary answers a write before our disk has it, and may then read the block from us.
func TestPeerReadWaitsForAWriteThatFails(t *testing.T) {
	r := newRig(t)
	r.disk.OnIOError = EPPassOn
	r.pair()
	r.data(peerState(state.Primary, state.UpToDate, 10))
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
	r.data(wire.Packet{Code: wire.PData, DataLen: 4096, Size: 4096, BlockID: 1, Seq: 1})
	r.data(wire.Packet{Code: wire.PDataRequest, Size: 4096, BlockID: 2})
	r.endDisk(r.ios[0], errIO)
	r.step(Event{Kind: EvTick})
	sent := map[wire.Code]bool{}
	for _, o := range r.sent {
		sent[o.Packet.Code] = true
	}
	if sent[wire.PDataReply] || !sent[wire.PNegDReply] {
		t.Errorf("the read was not refused: the node has sent %v", sent)
	}
}
