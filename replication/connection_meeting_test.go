package replication

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A peer connects without a disk, and attaches an older one right after. It becomes the target of a resync, even if we
// get all its packets in one batch.
func TestPeerAttachesAsWeMeet(t *testing.T) {
	r := newRig(t)
	r.super = func(sb *md.Superblock) { sb.CurrentUUID = rigUUID + 0x100; sb.Peers[rigPeer].BitmapUUID = rigUUID }
	r.start(ResOpts{})
	r.attach()
	r.connect(wire.UUIDs{}, 0, wire.Packet{Code: wire.PSyncParam89, SyncParam: &wire.SyncParam{}})
	for _, p := range []wire.Packet{
		peerState(state.Secondary, state.Diskless, uint8(state.Connecting)),
		{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: rigUUID}},
		peerState(state.Secondary, state.Negotiating, uint8(state.Established)),
	} {
		r.c.Step(&Event{Kind: EvPacket, Stream: wire.Data, Packet: &p, Now: r.now})
	}
	var moves []state.Repl
	fx := r.c.Ready()
	for _, m := range fx.Trace {
		if m.Kind == StRepl {
			moves = append(moves, state.Repl(m.To))
		}
	}
	if !slices.Equal(moves, []state.Repl{state.Established, state.WFBitMapS}) {
		t.Errorf("the replication went through %v", moves)
	}
}
