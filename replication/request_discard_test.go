package replication

import (
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// Our discards and a peer's leave zeroes. discard-zeroes-if-aligned chooses the operation.
func TestDiscard(t *testing.T) {
	for _, c := range []struct {
		trust bool
		op    Op
	}{{true, OpDiscard}, {false, OpWriteZeroes}} {
		r := newRig(t)
		r.disk.DiscardZeroes = c.trust
		r.pair()
		var did []DiskIO
		r.holdDisk = func(io DiskIO) bool { did = append(did, io); return false }
		r.data(wire.Packet{Code: wire.PTrim, Sector: 8, Size: 8192, Seq: 1, Flags: wire.DPDiscard | wire.DPSendWriteAck})
		r.promote()
		r.request(OpDiscard, 0, 64, 1<<20)
		if k := r.last(wire.PTrim); k != nil {
			r.control(wire.Packet{Code: wire.PWriteAck, Sector: k.Sector, Size: k.Size, BlockID: k.BlockID})
		}
		if len(did) != 2 || !r.completed(0) {
			t.Fatalf("%+v", did)
		}
		for _, io := range did {
			if io.Op != c.op || io.Op == OpWriteZeroes && !io.MayUnmap {
				t.Errorf("trusted %v: %+v", c.trust, io)
			}
		}
		if k := r.last(wire.PTrim); k == nil || k.Size != 1<<20 {
			t.Errorf("trusted %v: the peer was sent %+v", c.trust, k)
		}
	}
}

// If a disk can neither discard nor write zeroes instead, that counts as a failed write.
func TestDiscard_Fails(t *testing.T) {
	const notSupported = 95
	r := newRig(t)
	r.pair()
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpDiscard }
	r.data(wire.Packet{Code: wire.PTrim, Sector: 8, Size: 8192, Seq: 1, Flags: wire.DPDiscard | wire.DPSendWriteAck})
	r.endDisk(r.ios[0], notSupported)
	r.ios = nil
	r.release()
	if r.last(wire.PNegAck) == nil || r.last(wire.PWriteAck) != nil {
		t.Errorf("the peer believes that it was done: %d bits", r.p().weight())
	}
}
