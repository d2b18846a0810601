package replication

import (
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// The activity log is resized only while it is unused. New writes wait until those in the transfer log are stable, and
// the log then continues where it was.
func TestResizeLog(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	conf := r.disk
	conf.ALExtents = 67
	r.command(Command{Kind: CmdDiskOpts, Disk: &conf})
	r.request(OpWrite, 1, 64, 4096)
	if al := r.d().store.LogSlots(); al != int(r.disk.ALExtents) {
		t.Fatalf("%d slots while a write is in flight", al)
	}
	r.ackWrite()
	number := r.logged
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.barrierOf(), SetSize: 1})
	r.ackWrite()
	if r.errnoOf(0) != 0 || r.errnoOf(1) != 0 {
		t.Error("a write failed")
	}
	if d := r.d(); d.store.LogSlots() != 67 || d.frozen != 0 || r.logged != number+1 {
		t.Errorf("%d slots, %d times frozen, transaction %d after %d", d.store.LogSlots(), d.frozen, r.logged, number)
	}
}
