package engine_test

import (
	"sync/atomic"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/transport/wire"
)

// writer is a core that sends what is written to its peer, and answers when that has it;
// as a peer it acknowledges at once. Reads and flushes it answers by itself.
func writer(up chan<- struct{}) *puppet {
	return &puppet{step: func(ev *replication.Event, fx *replication.Effects) {
		switch {
		case answered(ev, fx) && ev.Cmd.Kind == replication.CmdConnect:
			fx.Conn = append(fx.Conn, replication.ConnOp{Op: replication.ConnStart})
		case ev.Kind == replication.EvConnUp:
			up <- struct{}{}
		case ev.Kind == replication.EvRequest && ev.Op == replication.OpWrite:
			fx.Send = append(fx.Send, replication.Outbound{Stream: wire.Data, Packet: wire.Packet{Code: wire.PData, BlockID: 1<<32 | uint64(ev.Tag), DataLen: ev.Bytes},
				Buf: replication.BufRef{Kind: replication.BufTag, Index: uint32(ev.Tag)}})
		case ev.Kind == replication.EvRequest:
			fx.Complete = append(fx.Complete, replication.Completion{Tag: ev.Tag})
		case ev.Kind == replication.EvPacket && ev.Packet.Code == wire.PData:
			fx.Free = append(fx.Free, ev.Buf)
			fx.Send = append(fx.Send, replication.Outbound{Stream: wire.Control, Packet: wire.Packet{Code: wire.PWriteAck, BlockID: ev.Packet.BlockID}})
		case ev.Kind == replication.EvPacket:
			fx.Complete = append(fx.Complete, replication.Completion{Tag: uint16(ev.Packet.BlockID)})
		}
	}}
}

// TestLatencies: each request counts once, in the right histogram, with the time that the
// clock says.
func TestLatencies(t *testing.T) {
	var clock atomic.Int64 // a millisecond later at each turn
	now := func() int64 { return clock.Add(1e6) }
	net, up := enginetest.NewNet(), make(chan struct{}, 2)
	a := start(t, engine.Config{Core: writer(up), Peers: net.Node(0), Now: now})
	b := start(t, engine.Config{Core: writer(up), Peers: net.Node(1)})
	command(t, a, &replication.Command{Kind: replication.CmdNewPeer, Peer: 1})
	command(t, b, &replication.Command{Kind: replication.CmdNewPeer, Peer: 0})
	for _, e := range []*engine.Engine{a, b} {
		command(t, e, &replication.Command{Kind: replication.CmdConnect})
	}
	<-up // what is sent before goes nowhere
	<-up
	q := device(t, a, 4, &enginetest.Disk{Data: make([]byte, 1<<20)})
	for range 3 {
		check(t, q.Write(0, make([]byte, 4096), false))
	}
	check(t, q.Read(0, make([]byte, 4096)))
	check(t, q.Flush())
	all, err := a.Latencies(background(t))
	if err != nil || len(all) != 1 || len(all[0].Peers) != 1 || all[0].Peers[0].Node != 1 {
		t.Fatalf("%+v, %v", all, err)
	}
	v := all[0]
	for name, c := range map[string]struct {
		times []uint64
		n     uint64
		least uint64 // ns, of all
	}{
		"reads": {v.Reads[:], 1, 0}, "flushes": {v.Flushes[:], 1, 0}, "writes": {v.Writes[:], 3, 3e6}, "acks": {v.Peers[0].Acks[:], 3, 3e6},
	} {
		last := len(c.times) - 1
		var n uint64
		for _, x := range c.times[:last] {
			n += x
		}
		if n != c.n || c.times[last] < c.least {
			t.Errorf("%s: %d in %d ns, want %d in %d or more", name, n, c.times[last], c.n, c.least)
		}
	}
}
