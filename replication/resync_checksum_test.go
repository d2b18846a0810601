package replication

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// ticks lets the resync make all the requests that it wants.
func (r *rig) ticks() {
	for range 10 {
		r.now += syncrate.Tick
		r.step(Event{Kind: EvTick})
	}
}

// A target with csums-alg requests blocks by checksum. Both data and P_RS_IS_IN_SYNC, whose block id means nothing,
// complete a request.
func TestCSumTarget(t *testing.T) {
	r := newRig(t)
	r.net.CsumsAlg = "sha1"
	r.sum = []byte{1, 2, 3, 4}
	r.target(33)
	r.ticks()
	a := &r.sent[slices.IndexFunc(r.sent, func(o Outbound) bool { return o.Packet.Code == wire.PCSumRSRequest })].Packet
	if a.Size != 128<<10 || a.BlockID != wire.IDSyncer || string(a.Digest) != string(r.sum) {
		t.Fatalf("request %+v", a)
	}
	r.control(wire.Packet{Code: wire.PRSIsInSync, Sector: a.Sector, Size: a.Size, BlockID: 0x60d338, Seq: 1})
	if r.p().weight() != 1 || r.p().status().RSSame != 32 {
		t.Errorf("%d bits dirty, %d same", r.p().weight(), r.p().status().RSSame)
	}
	r.ticks()
	b := r.last(wire.PCSumRSRequest)
	if b.Sector != 256 || b.Size != 4096 {
		t.Fatalf("request %+v", b)
	}
	r.data(wire.Packet{Code: wire.PRSDataReply, Sector: b.Sector, BlockID: wire.IDSyncer, DataLen: 4096})
	if k := r.last(wire.PRSWriteAck); k == nil || k.Sector != b.Sector || r.p().repl != state.Established || r.d().disk != state.UpToDate {
		t.Errorf("ack %+v, %v, %v", k, r.p().repl, r.d().disk)
	}
}

// A block that can't be read for its checksum is asked for as a whole.
func TestCSumReadError(t *testing.T) {
	r := newRig(t)
	r.net.CsumsAlg = "sha1"
	r.disk.OnIOError = EPPassOn
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpRead }
	r.target(1)
	r.ticks()
	if len(r.ios) != 1 {
		t.Fatalf("%d reads", len(r.ios))
	}
	r.endDisk(r.ios[0], errIO)
	r.ios, r.holdDisk = nil, nil
	r.step(Event{Kind: EvTick})
	if k := r.last(wire.PRSDataRequest); k == nil || k.Size != 4096 {
		t.Errorf("request %+v", k)
	}
}

// A source compares, and sends what differs.
func TestCSumSource(t *testing.T) {
	r := newRig(t)
	r.net.CsumsAlg = "sha1"
	r.sum = []byte{1, 2, 3, 4}
	r.source(2)
	r.data(wire.Packet{Code: wire.PCSumRSRequest, Sector: 0, Size: 4096, BlockID: wire.IDSyncer, Digest: []byte{1, 2, 3, 4}})
	if k := r.last(wire.PRSIsInSync); k == nil || k.Size != 4096 || k.Seq != 1 || r.p().weight() != 1 {
		t.Fatalf("%+v, %d bits", k, r.p().weight())
	}
	r.data(wire.Packet{Code: wire.PCSumRSRequest, Sector: 8, Size: 4096, BlockID: wire.IDSyncer, Digest: []byte{4, 3, 2, 1}})
	if k := r.last(wire.PRSDataReply); k == nil || k.Sector != 8 || k.DataLen != 4096 {
		t.Fatalf("%+v", k)
	}
	r.control(wire.Packet{Code: wire.PRSWriteAck, Sector: 8, Size: 4096, BlockID: wire.IDSyncer, Seq: 1})
	if r.p().repl != state.Established || r.p().weight() != 0 {
		t.Errorf("%v, %d bits", r.p().repl, r.p().weight())
	}
}

// Requests of the discard granularity are thin; a source answers zeroes by
// P_RS_DEALLOCATED, and ends after the ack.
func TestThin(t *testing.T) {
	r := newRig(t)
	r.disk.RSDiscardGran = 16384
	r.target(5)
	r.ticks()
	k := r.last(wire.PRSThinReq)
	if k == nil || k.Size != 16384 || k.BlockID != wire.IDSyncer {
		t.Fatalf("%+v", k)
	}
	if rest := r.last(wire.PRSDataRequest); rest == nil || rest.Sector != 32 || rest.Size != 4096 {
		t.Fatalf("%+v", rest)
	}
	var wrote *DiskIO
	r.holdDisk = func(io DiskIO) bool { wrote = &io; return false }
	r.data(wire.Packet{Code: wire.PRSDeallocated, Sector: 0, Size: 16384})
	if ack := r.last(wire.PRSWriteAck); ack == nil || ack.Size != 16384 || wrote == nil || wrote.Op != OpDiscard {
		t.Errorf("ack %+v, write %+v", ack, wrote)
	}

	r = newRig(t)
	r.zero = true
	r.source(4)
	r.data(wire.Packet{Code: wire.PRSThinReq, Sector: 0, Size: 16384, BlockID: wire.IDSyncer})
	if k := r.last(wire.PRSDeallocated); k == nil || k.Size != 16384 || len(r.bufs) > 0 {
		t.Fatalf("%+v, %d buffers", k, len(r.bufs))
	}
	r.control(wire.Packet{Code: wire.PRSWriteAck, Sector: 0, Size: 16384, BlockID: wire.IDSyncer, Seq: 1})
	if r.p().repl != state.Established {
		t.Errorf("%v", r.p().repl)
	}
	r = newRig(t)
	r.source(4)
	r.data(wire.Packet{Code: wire.PRSThinReq, Sector: 0, Size: 16384, BlockID: wire.IDSyncer})
	if k := r.last(wire.PRSDataReply); k == nil || k.DataLen != 16384 {
		t.Fatalf("%+v", k)
	}
}
