package engine

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// BenchmarkLatency is what a write with one peer pays for being measured.
func BenchmarkLatency(b *testing.B) {
	e := &Engine{}
	v := &volume{e: e}
	e.vols = []*volume{v}
	c := &conn{e: e}
	r := Request{Op: replication.OpWrite}
	data, ack := wire.Packet{Code: wire.PData}, wire.Packet{Code: wire.PWriteAck}
	for i := uint64(0); b.Loop(); i++ {
		e.now += 1000
		r.Tag = uint16(i % 128)
		v.times.begin(&r, e.now)
		data.BlockID, ack.BlockID = i, i
		c.observeSent(&data)
		c.observeReceived(&ack)
		v.times.end(r.Tag, e.now)
	}
}
