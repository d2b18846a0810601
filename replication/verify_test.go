package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// verifier is a pair of which we are VerifyS.
func verifier(t *testing.T) *rig {
	r := newRig(t)
	r.net.VerifyAlg = "sha1"
	r.pair()
	id := r.command(Command{Kind: CmdVerify, Peer: rigPeer, Start: VerifyFrom, Stop: VerifyFrom})
	ask := r.last(wire.PStateChgReq)
	if ask == nil || ask.Mask != wire.StateConn || ask.Value.Conn() != uint8(state.VerifyS) {
		t.Fatalf("asked for %+v", ask)
	}
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	if r.replies[id] != state.SSSuccess || r.p().repl != state.VerifyS {
		t.Fatalf("verify: %v, %v", r.replies[id], r.p().repl)
	}
	return r
}

// A block is asked for, compared and reported as the captured kernels do it.
func TestVerifyS(t *testing.T) {
	r := verifier(t)
	first := r.find(wire.POVRequest, 0)
	if first == nil || first.Size != 4096 || first.BlockID != wire.IDSyncer {
		t.Fatalf("first request %+v", first)
	}
	r.sum = []byte{1, 2, 3, 4, 5}
	r.data(wire.Packet{Code: wire.POVReply, Sector: 0, Size: 4096, BlockID: wire.IDSyncer, Digest: []byte{1, 2, 3, 4, 5}})
	if k := r.last(wire.POVResult); k == nil || k.BlockID != wire.IDInSync || k.Sector != 0 || k.Size != 4096 || k.Seq != 1 {
		t.Fatalf("result %+v", k)
	}
	r.data(wire.Packet{Code: wire.POVReply, Sector: 8, Size: 4096, BlockID: wire.IDSyncer, Digest: []byte{0, 0, 0, 0, 5}})
	if k := r.last(wire.POVResult); k.BlockID != wire.IDOutOfSync || k.Sector != 8 || k.Seq != 2 {
		t.Fatalf("result %+v", k)
	}
	if n := r.p().weight(); n != 1 || !r.bm.Test(r.p().slot, 1) {
		t.Errorf("%d bits dirty", n)
	}
	st := r.p().status()
	if st.OV.Left != rigSectors-16 || st.RSTotal != rigBits || st.OutOfSync != 8 {
		t.Errorf("status %+v", st)
	}
}

// An unrequested reply is a protocol error, unless it comes after the end of the verify.
func TestVerifyStrayReply(t *testing.T) {
	r := verifier(t)
	stray := wire.Packet{Code: wire.POVReply, Sector: rigSectors - 8, Size: 4096, BlockID: wire.IDSyncer, Digest: []byte{1, 2, 3, 4, 5}}
	r.data(peerState(state.Secondary, state.Diskless, uint8(state.Established)))
	if r.p().repl != state.Established || r.n().state != state.Connected {
		t.Fatalf("%v, %v", r.p().repl, r.n().state)
	}
	r.data(stray)
	if r.n().state != state.Connected {
		t.Fatalf("a late reply dropped the connection: %v", r.n().state)
	}
	if err := r.c.CheckIdle(); err != nil {
		t.Error(err)
	}
	r = verifier(t)
	r.data(stray)
	if r.n().state == state.Connected {
		t.Error("a reply that nobody asked for is taken")
	}
}

// A refusal travels on the control stream. The resync that follows a verify may therefore begin before the
// refusals of that verify's requests arrive.
func TestRefusalOfAVerifyReachesTheNextResyncSource(t *testing.T) {
	r := newRig(t)
	r.source(8)
	r.control(wire.Packet{Code: wire.PNegRSDReply, Sector: 0, Size: 4096, BlockID: wire.IDSyncer})
	if r.n().state != state.Connected || r.p().repl != state.SyncSource {
		t.Errorf("a late refusal has ended the resync: %v, %v", r.n().state, r.p().repl)
	}
}

// A verify stops at its stop sector, tells the peer so by P_STATE, and the next
// one goes on there.
func TestVerifyStop(t *testing.T) {
	r := newRig(t)
	r.net.VerifyAlg = "sha1"
	r.pair()
	r.sum = []byte{1, 2, 3, 4, 5}
	for i, from := range []int{2, 4} {
		start := VerifyFrom
		if i == 0 {
			start = 16
		}
		r.command(Command{Kind: CmdVerify, Peer: rigPeer, Start: start, Stop: 8 * 4 << i})
		r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
		for b := from; b < 4<<i; b++ {
			if r.p().repl != state.VerifyS {
				t.Fatalf("run %d: %v at block %d", i, r.p().repl, b)
			}
			r.data(wire.Packet{Code: wire.POVReply, Sector: 8 * unit.Sector(b), Size: 4096, BlockID: wire.IDSyncer, Digest: r.sum})
		}
		if k := r.last(wire.PState); r.p().repl != state.Established || k == nil || k.State.Conn() != uint8(state.Established) {
			t.Fatalf("run %d: %v after the stop sector", i, r.p().repl)
		}
	}
}

// VerifyT digests a block, locks it against applications until the result arrives, counts the blocks, and ends by
// itself.
func TestVerifyT(t *testing.T) {
	r := newRig(t)
	r.net.VerifyAlg = "sha1"
	r.pair()
	r.promote()
	r.sum = []byte{9, 9, 9, 9, 5}
	r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.VerifyS))})
	if k := r.last(wire.PStateChgReply); k == nil || k.RetCode != int32(state.SSSuccess) || r.p().repl != state.VerifyT {
		t.Fatalf("reply %+v, %v", k, r.p().repl)
	}
	block := unit.Sector(rigSectors - 16)
	for ; block < rigSectors; block += 8 {
		r.data(wire.Packet{Code: wire.POVRequest, Sector: block, Size: 4096, BlockID: wire.IDSyncer})
		k := r.last(wire.POVReply)
		if k == nil || k.Sector != block || k.Size != 4096 || k.BlockID != wire.IDSyncer || string(k.Digest) != string(r.sum) {
			t.Fatalf("reply %+v", k)
		}
		r.request(OpWrite, 3, block, 4096)
		if w := r.last(wire.PData); w != nil && w.Sector == block {
			t.Fatal("a write overtakes the comparison of its block")
		}
		r.control(wire.Packet{Code: wire.POVResult, Sector: block, Size: 4096, BlockID: wire.IDOutOfSync, Seq: 1})
		if w := r.last(wire.PData); w == nil || w.Sector != block {
			t.Fatal("the write does not go on after the result")
		}
		r.control(wire.Packet{Code: wire.PWriteAck, Sector: block, Size: 4096, BlockID: r.last(wire.PData).BlockID})
	}
	if r.p().repl != state.Established || r.p().weight() != 2 {
		t.Errorf("%v, %d bits dirty", r.p().repl, r.p().weight())
	}
}

func TestVerifyRefusals(t *testing.T) {
	r := newRig(t)
	r.pair()
	id := r.command(Command{Kind: CmdVerify, Peer: rigPeer, Start: 0, Stop: VerifyFrom})
	if r.replies[id] != state.SSNoVerifyAlg {
		t.Errorf("without verify-alg: %v", r.replies[id])
	}
	r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.VerifyS))})
	if k := r.last(wire.PStateChgReply); k.RetCode != int32(state.SSNoVerifyAlg) {
		t.Errorf("the peer, without verify-alg: %d", k.RetCode)
	}
	r = newRig(t)
	r.net.VerifyAlg = "sha1"
	r.source(10)
	if id = r.command(Command{Kind: CmdVerify, Peer: rigPeer}); r.replies[id] != state.SSResyncRunning {
		t.Errorf("during a resync: %v", r.replies[id])
	}
	r = newRig(t)
	r.net.VerifyAlg = "sha1"
	r.start(ResOpts{})
	r.attach()
	if id = r.command(Command{Kind: CmdVerify, Peer: rigPeer}); r.replies[id] != state.SSNeedConnection {
		t.Errorf("without a connection: %v", r.replies[id])
	}
}

// verifyBlocks has n blocks compared; the verify is started again where it ends.
func verifyBlocks(tb testing.TB, v, o *twin, n int) {
	p := v.c.vols[0].peers[0]
	for n > 0 {
		if p.repl != state.VerifyS {
			v.command(Command{Kind: CmdVerify, Peer: 1, Start: 0, Stop: VerifyFrom})
			run(v, o)
			if p.repl != state.VerifyS {
				tb.Fatal(p.repl)
			}
		}
		left := p.ov.Result(v.now).Left
		v.now += syncrate.Tick
		o.now = v.now
		v.add(Event{Kind: EvTick}, wire.Packet{})
		run(v, o)
		n -= int(left - p.ov.Result(v.now).Left)
	}
}

func verifyTwins(tb testing.TB) (v, o *twin) {
	net := DefaultNetConf()
	net.VerifyAlg = "sha1"
	v, o = newTwins(tb, net, false)
	v.now = 1e9
	verifyBlocks(tb, v, o, 50000)
	return v, o
}

func TestVerifyAllocatesNothing(t *testing.T) {
	v, o := verifyTwins(t)
	if n := testing.AllocsPerRun(10, func() { verifyBlocks(t, v, o, 1000) }); n >= 1 {
		t.Errorf("%v allocations for 1000 blocks", n)
	}
}

// BenchmarkVerify measures one block of an online verify on both nodes.
func BenchmarkVerify(b *testing.B) {
	v, o := verifyTwins(b)
	b.ReportAllocs()
	b.ResetTimer()
	verifyBlocks(b, v, o, b.N)
}
