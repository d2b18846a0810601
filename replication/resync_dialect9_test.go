package replication

import (
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// A flush is answered behind the peer ack of the writes before it.
func TestFlushRequests(t *testing.T) {
	w := newNines(t)
	w.a.c.conns[0].version = 123
	w.a.command(Command{Kind: CmdPrimary, ID: 1})
	w.run()
	r := &rig{t: t, c: w.a.c, now: w.a.now}
	r.request(OpWrite, 1, 8, 4096)
	r.data(wire.Packet{Code: wire.PFlushRequests, Volume: wire.VolumeNone, FlushSeq: 5})
	r.control(wire.Packet{Code: wire.PWriteAck, Sector: 8, Size: 4096, BlockID: r.last(wire.PData).BlockID})
	if r.last(wire.PFlushRequestsAck) != nil || r.last(wire.PBarrier) == nil {
		t.Fatalf("want a barrier and no answer yet: %+v", r.sent)
	}
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	if k := r.sent[len(r.sent)-1].Packet; k.Code != wire.PFlushRequestsAck || k.FlushSeq != 5 || k.NodeID != 0 || r.last(wire.PPeerAck) == nil {
		t.Errorf("want a peer ack, then the answer: %+v", r.sent)
	}
}
