package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// A target loses its disk while it writes a resync block, and so misses a later write to that block. Its ack of
// the older data must leave the block marked, or the next resync would skip it.
func TestLateResyncAckKeepsTheMarkOfALaterWrite(t *testing.T) {
	write := func(r *rig) { r.request(OpWrite, 0, 7, 512) }
	refuse := func(r *rig) { r.ackTo(wire.PNegAck, 7) }
	loseDisk := func(r *rig) { r.data(peerState(state.Secondary, state.Failed, uint8(state.Established))) }
	for name, steps := range map[string][]func(*rig){
		"the write is refused before the new state arrives": {write, refuse},
		"the write is refused after the new state":          {write, loseDisk, refuse},
		"the write is not sent":                             {loseDisk, write},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.source(64)
			r.promote()
			for _, sector := range []unit.Sector{0, 8} {
				r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: sector, Size: 4096, BlockID: wire.IDSyncer})
			}
			for _, step := range steps {
				step(r)
			}
			for _, sector := range []unit.Sector{8, 0} {
				r.control(wire.Packet{Code: wire.PRSWriteAck, Sector: sector, Size: 4096, BlockID: wire.IDSyncer})
			}
			if !r.completed(0) || !r.n().usable() {
				t.Fatalf("the write is answered: %v, the connection is %v", r.completed(0), r.n().state)
			}
			if !r.bm.Test(r.p().slot, 0) {
				t.Error("the block that the target has missed is not marked")
			}
			if r.bm.Test(r.p().slot, 1) {
				t.Error("a block that nobody wrote is still marked")
			}
		})
	}
}

// The shell demotes a node after the last close only if applications have done nothing since.
func TestResyncIsNoUseOfTheVolume(t *testing.T) {
	r := newRig(t)
	r.source(1)
	r.promote()
	r.data(wire.Packet{Code: wire.PRSDataRequest, Size: unit.BlockSize, BlockID: wire.IDSyncer})
	r.request(OpRead, 0, 64, unit.SectorSize)
	if s := r.d().status(); s.Read != unit.SectorsPerBit+1 || s.Used != 1 {
		t.Errorf("%d sectors were read, and %d count as used", s.Read, s.Used)
	}
}
