package engine

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

func TestLockstep(t *testing.T) {
	data := func(flags uint32) replication.Outbound {
		return replication.Outbound{Packet: wire.Packet{Code: wire.PData, Flags: flags}}
	}
	write := &replication.Effects{Disk: []replication.DiskIO{{Buf: replication.BufRef{Kind: replication.BufTag}}},
		Send: []replication.Outbound{data(wire.DPSendWriteAck), data(wire.DPSendReceiveAck), data(0)}}
	var l lockstep
	expect := func(when string, fx *replication.Effects, want uint32) {
		t.Helper()
		l.starts(fx)
		if l.awaits != want {
			t.Fatalf("%s: %d acks are awaited, want %d", when, l.awaits, want)
		}
	}
	for range lockstepAfter - 1 {
		l.begin()
		expect("at first", write, 0)
		l.end()
	}
	l.begin()
	expect("protocols C, B and A", write, 2)
	expect("the turn after", &replication.Effects{}, 0)
	expect("without a disk", &replication.Effects{Send: write.Send}, 0)
	l.begin()
	expect("beside another request", write, 0)
}
