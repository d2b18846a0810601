package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A target reports the end of a resync only when the source has seen its last ack. A source of 8.4 ignores an earlier
// report, and stays SyncSource. Only a ping that was sent after the ack proves that, because the answer to an earlier
// ping may cross the ack.
func TestResyncEndsBehindItsOwnPing(t *testing.T) {
	r := newRig(t)
	r.target(1)
	pong := func() { r.control(wire.Packet{Code: wire.PPingAck}) }
	r.ticks()
	r.mute = true
	r.n().ping()
	ask := r.last(wire.PRSDataRequest)
	if ask == nil {
		t.Fatal("nothing is asked for")
	}
	r.step(Event{Kind: EvTick})
	before, earlier := r.count(wire.PPing), r.n().session.Unanswered()
	if earlier == 0 {
		t.Fatal("no ping is out")
	}
	r.data(wire.Packet{Code: wire.PRSDataReply, Sector: ask.Sector, BlockID: wire.IDSyncer, DataLen: ask.Size})
	if r.last(wire.PRSWriteAck) == nil || r.count(wire.PPing) != before+1 {
		t.Fatalf("ack %v, %d pings, %d before", r.last(wire.PRSWriteAck), r.count(wire.PPing), before)
	}
	states := r.count(wire.PState)
	for range earlier {
		pong()
		if r.p().repl != state.SyncTarget || r.count(wire.PState) != states {
			t.Fatalf("%v after the answer to an earlier ping, %d words of our state", r.p().repl, r.count(wire.PState)-states)
		}
	}
	pong()
	if r.p().repl != state.Established || r.d().disk != state.UpToDate || r.count(wire.PState) == states {
		t.Errorf("%v, %v, %d words of our state", r.p().repl, r.d().disk, r.count(wire.PState)-states)
	}
}

// The source counts our disk as UpToDate when the last block has arrived, and we do when it is stable. If the source
// loses its disk or the connection in between, our disk is the one with all data.
func TestResyncEndsWithoutItsSource(t *testing.T) {
	gone := map[string]func(r *rig){
		"the disk":       func(r *rig) { r.data(peerState(state.Primary, state.Diskless, uint8(state.Established))) },
		"the connection": func(r *rig) { r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"}) },
	}
	for what, lose := range gone {
		r := newRig(t)
		r.volatile = true
		r.target(1)
		r.ticks()
		ask := r.last(wire.PRSDataRequest)
		flushes := func(io DiskIO) bool { return io.Op == OpFlush }
		r.holdDisk = flushes
		r.data(wire.Packet{Code: wire.PRSDataReply, Sector: ask.Sector, BlockID: wire.IDSyncer, DataLen: ask.Size})
		if r.p().repl != state.SyncTarget || len(r.ios) == 0 {
			t.Fatalf("%v, %d flushes", r.p().repl, len(r.ios))
		}
		lose(r)
		if r.d().disk != state.Inconsistent {
			t.Fatalf("without %s: %v before it is stable", what, r.d().disk)
		}
		r.release()
		if r.d().disk != state.UpToDate {
			t.Errorf("without %s: %v", what, r.d().disk)
		}
	}
}

// A write that both disks have clears its bits, unless the peer's ack came over an earlier connection. The handshake
// since then has marked them again on both nodes.
func TestInSyncBeforeReconnect(t *testing.T) {
	for _, lost := range []bool{false, true} {
		r := newRig(t)
		r.net.TwoPrimaries = true
		r.target(64)
		r.promote()
		r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
		r.bm.Set(0, 1000, 1001)
		r.request(OpWrite, 0, 8000, 4096)
		r.ackTo(wire.PRSWriteAck, 8000)
		if lost {
			r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		}
		before := r.bm.Weight(0)
		r.release()
		if cleared := before - r.bm.Weight(0); !r.completed(0) || cleared == 0 != lost {
			t.Errorf("connection lost %v: answered %v, %d bits cleared", lost, r.completed(0), cleared)
		}
	}
}

// A source whose disk fails a write has blocks marked that the target has, and does not request. The resync ends with
// the target's report, in any order of events, and our disk becomes the one that lacks data.
func TestSourceMissesWrite(t *testing.T) {
	fail := func(r *rig) { r.failDisk() }
	ack := func(r *rig) { r.ackTo(wire.PRSWriteAck, 0) }
	asks := func(r *rig) {
		r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: 8, Size: 4096, BlockID: wire.IDSyncer})
		r.control(wire.Packet{Code: wire.PRSWriteAck, Sector: 8, Size: 4096, BlockID: wire.IDSyncer})
	}
	done := func(r *rig) { r.data(peerState(state.Secondary, state.UpToDate, uint8(state.Established))) }
	failed := func(r *rig) { r.data(peerState(state.Secondary, state.Inconsistent, uint8(state.Established))) }
	for name, c := range map[string]struct {
		steps      []func(*rig)
		mine, peer state.Disk
	}{
		"ours first":        {[]func(*rig){fail, ack, asks, done}, state.Inconsistent, state.UpToDate},
		"the target first":  {[]func(*rig){ack, fail, asks, done}, state.Inconsistent, state.UpToDate},
		"ours last":         {[]func(*rig){asks, ack, done, fail}, state.Inconsistent, state.UpToDate},
		"the target failed": {[]func(*rig){asks, ack, fail, failed}, state.UpToDate, state.Inconsistent},
	} {
		r := newRig(t)
		r.disk.OnIOError = EPPassOn
		r.source(2)
		r.promote()
		r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
		r.request(OpWrite, 0, 0, 4096)
		for i, step := range c.steps {
			if r.p().repl != state.SyncSource {
				t.Fatalf("%s: %v before step %d", name, r.p().repl, i)
			}
			step(r)
		}
		r.ticks()
		if r.p().repl != state.Established || r.d().disk != c.mine || r.p().disk != c.peer || r.p().weight() != 1 {
			t.Errorf("%s: %v, disks %v %v, %d bits", name, r.p().repl, r.d().disk, r.p().disk, r.p().weight())
		}
	}
}

// If the target had nothing to request, its report may date from before the resync. The nodes then reconnect and
// compare their bitmaps.
func TestSourceMissesOnlyWrite(t *testing.T) {
	r := newRig(t)
	r.disk.OnIOError = EPPassOn
	r.source(1)
	r.promote()
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
	r.request(OpWrite, 0, 0, 4096)
	r.ackTo(wire.PRSWriteAck, 0)
	r.failDisk()
	r.data(peerState(state.Secondary, state.UpToDate, uint8(state.Established)))
	r.ticks()
	if r.n().state >= state.Connected || r.d().disk != state.UpToDate || r.p().weight() != 1 {
		t.Errorf("%v, %v, %d bits", r.n().state, r.d().disk, r.p().weight())
	}
}

// A kernel target may report the end of a resync, and answer a ping, before it has sent its last ack. The source
// waits for that ack. It must not conclude from the bit that is left that its own disk lacks the block.
func TestSourceWaitsForALateAck(t *testing.T) {
	r := newRig(t)
	r.source(1)
	r.data(wire.Packet{Code: wire.PRSDataRequest, BlockID: wire.IDSyncer, Size: 4096})
	r.data(peerState(state.Secondary, state.UpToDate, uint8(state.Established)))
	if r.n().session.Unanswered() != 0 {
		t.Fatal("the rig has not answered the source's ping")
	}
	if r.p().repl != state.SyncSource || r.d().disk != state.UpToDate {
		t.Fatalf("before the last ack: %v, and our disk is %v", r.p().repl, r.d().disk)
	}
	r.control(wire.Packet{Code: wire.PRSWriteAck, BlockID: wire.IDSyncer, Size: 4096})
	if r.p().repl != state.Established || r.d().disk != state.UpToDate || r.p().disk != state.UpToDate {
		t.Errorf("after the last ack: %v, and the disks are %v and %v", r.p().repl, r.d().disk, r.p().disk)
	}
}
