package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// barriers counts the barriers that were sent.
func (r *rig) barriers() (n int) {
	for r.find(wire.PBarrier, n) != nil {
		n++
	}
	return n
}

// written is a write that both disks have.
func (r *rig) written(tag uint16) {
	r.request(OpWrite, tag, 8*unit.Sector(tag), 4096)
	r.ackTo(wire.PWriteAck, 8*unit.Sector(tag))
	if !r.completed(tag) {
		r.t.Fatalf("write %d is not answered", tag)
	}
}

func flushingPair(t *testing.T, p Protocol) *rig {
	r := newRig(t)
	r.volatile, r.flushAll, r.net.Protocol = true, true, p
	r.pair()
	r.promote()
	return r
}

// Answered writes alone end no epoch, because each epoch costs the Secondary a flush.
func TestEpochLastsUntilFlush(t *testing.T) {
	r := flushingPair(t, ProtocolC)
	for tag := range uint16(5) {
		r.written(tag)
	}
	if n := r.barriers(); n != 0 {
		t.Fatalf("%d barriers before a flush", n)
	}
	r.request(OpFlush, 9, 0, 0)
	if n := r.barriers(); n != 1 {
		t.Fatalf("%d barriers for a flush", n)
	}
	if r.completed(9) {
		t.Fatal("the flush is answered before the peer has done it")
	}
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 5})
	if !r.completed(9) || r.n().state != state.Connected {
		t.Fatalf("answered %v, connection %v: %s", r.completed(9), r.n().state, r.n().wantWhy)
	}
	r.request(OpFlush, 10, 0, 0)
	if !r.completed(10) {
		t.Error("a flush waits though the peer has nothing to make stable")
	}
}

// An epoch ends by itself, because its writes stay in the transfer log until then.
func TestEpochEndsByItself(t *testing.T) {
	r := flushingPair(t, ProtocolC)
	r.written(0)
	r.now += epochLifetime + barrierDelay
	r.step(Event{Kind: EvTick})
	r.now += barrierDelay
	r.step(Event{Kind: EvTick})
	if n := r.barriers(); n != 1 {
		t.Errorf("%d barriers after %v ms", n, (epochLifetime+2*barrierDelay)/1e6)
	}
}

// A flush whose peer is lost meanwhile is answered when it is done here.
func TestFlushWithLostPeer(t *testing.T) {
	r := flushingPair(t, ProtocolC)
	r.written(0)
	r.request(OpFlush, 1, 0, 0)
	r.step(Event{Kind: EvConnDown, Conn: r.on, Down: DownNetwork, Why: "cut"})
	if !r.completed(1) {
		t.Error("the flush waits for a peer that has gone")
	}
}

// Under protocols A and B a write is answered before the peer has it on its disk. Only the end of an epoch orders it
// before the writes that follow the answer.
func TestEpochPerAnswer(t *testing.T) {
	for _, p := range []Protocol{ProtocolA, ProtocolB} {
		r := flushingPair(t, p)
		for tag := range uint16(3) {
			r.request(OpWrite, tag, 8*unit.Sector(tag), 4096)
			if p == ProtocolB {
				r.ackTo(wire.PRecvAck, 8*unit.Sector(tag))
			}
		}
		if n := r.barriers(); n < 2 {
			t.Errorf("protocol %d: %d barriers for 3 writes, one after the other", p, n)
		}
	}
}
