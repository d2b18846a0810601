package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A volume joins while an epoch of the peer is open: what the epoch touched is
// still flushed before its barrier ack.
func TestEpoch_NewVolumeDuringEpoch(t *testing.T) {
	r := newRig(t)
	r.volatile = true
	r.start(ResOpts{})
	r.command(Command{Kind: CmdNewVolume, Vol: 5})
	r.vol = 5
	r.attach()
	r.command(Command{Kind: CmdDelVolume, Vol: 0})
	r.connect5()
	r.data(wire.Packet{Code: wire.PData, Volume: 5, DataLen: 4096, BlockID: 1, Seq: 1, Flags: wire.DPSendWriteAck})
	r.command(Command{Kind: CmdNewVolume, Vol: 0})
	flushes := 0
	r.holdDisk = func(io DiskIO) bool {
		if io.Op == OpFlush {
			flushes++
		}
		return false
	}
	r.data(wire.Packet{Code: wire.PBarrier, Barrier: 77})
	if r.last(wire.PBarrierAck) == nil || flushes == 0 {
		t.Errorf("ack %v after %d flushes", r.last(wire.PBarrierAck), flushes)
	}
}

// connect5 brings volume 5 up with a Primary.
func (r *rig) connect5() {
	r.command(Command{Kind: CmdConnect, Peer: rigPeer})
	r.step(Event{Kind: EvConnUp, Version: 101, Features: wire.Features84})
	r.data(wire.Packet{Code: wire.PProtocol, Protocol: &wire.Protocol{Protocol: uint32(r.net.Protocol)}})
	r.data(wire.Packet{Code: wire.PSyncParam89, Volume: 5, SyncParam: &wire.SyncParam{ResyncRate: 250}})
	r.data(wire.Packet{Code: wire.PSizes, Volume: 5, Sizes: &wire.Sizes{DSize: rigSectors, CSize: rigSectors, MaxBioSize: 1 << 20,
		Limits: wire.QueueLimits{LogicalBlockSize: 512, PhysicalBlockSize: 512}}})
	r.data(wire.Packet{Code: wire.PUUIDs, Volume: 5, UUIDs: &wire.UUIDs{Current: rigUUID}})
	p := peerState(state.Primary, state.UpToDate, 8)
	p.Volume = 5
	r.data(p)
}
