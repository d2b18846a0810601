package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A source that lacks the peer's bitmap, and a target that has sent all of its own, do not
// wait for ever for a peer that answers pings and says nothing else.
func TestBitmapExchangeStops(t *testing.T) {
	for _, want := range []state.Repl{state.WFBitMapS, state.WFSyncUUID} {
		r := newRig(t)
		r.net.UseRLE = false
		r.start(ResOpts{})
		peer := wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}
		if want == state.WFBitMapS {
			r.super = func(sb *md.Superblock) { sb.CurrentUUID, sb.Peers[rigPeer].BitmapUUID = rigUUID+0x100, rigUUID }
			peer = wire.UUIDs{Current: rigUUID}
		}
		r.attach()
		r.bm.Set(0, 0, 5)
		r.connect(peer, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
		if want == state.WFSyncUUID {
			r.bitmap()
		}
		if r.p().repl != want {
			t.Fatalf("%v, want %v", r.p().repl, want)
		}
		wait := func(s int64) (waited int64) {
			for ; r.n().state == state.Connected && waited < s; waited++ {
				r.now += 1e9
				r.step(Event{Kind: EvTick})
			}
			return waited
		}
		if want == state.WFSyncUUID { // the source's handler takes its time: it reads nothing
			wait(600)
			if r.n().state != state.Connected || r.count(wire.PStateChgReq) != 1 {
				t.Fatalf("%v, asked %d times", r.n().state, r.count(wire.PStateChgReq))
			}
			r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSNothingToDo)})
		}
		if waited := wait(100); r.n().state == state.Connected || waited < 55 {
			t.Errorf("%v: %v after %d s", want, r.n().state, waited)
		}
	}
}
