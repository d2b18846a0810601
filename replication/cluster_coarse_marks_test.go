package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// noMemory is a bitmap.Memory that is used up.
type noMemory struct{}

func (noMemory) Take(bool) []uint64 { return nil }
func (noMemory) Give([]uint64)      {}

// starve gives the volume a bitmap that has the first bits set toward the peer, and is out of memory: an unused slot
// holds the only leaf.
func (r *rig) starve(bits unit.Bit) {
	b := bitmap.NewSparse(rigBits, 2, bitmap.Options{Memory: noMemory{}, SegmentLeaves: 1})
	b.Set(1, 0, 1)
	b.Set(1, 2, 3)
	b.Set(0, 0, bits)
	for page := range b.Pages() {
		b.MarkClean(page)
	}
	*r.bm = *b
}

// A write between two coarsely marked blocks finds its bit set. The peer does not have that bit.
func TestCoarseSourceTellsEveryWrite(t *testing.T) {
	r := newRig(t)
	r.source(1)
	r.promote()
	r.starve(1)
	r.p().repl = state.Ahead
	for tag, bit := range []unit.Bit{100, 50} {
		r.request(OpWrite, uint16(tag), bit.Sector(), unit.BlockSize)
		if k := r.last(wire.POutOfSync); k == nil || k.Sector != bit.Sector() {
			t.Errorf("the peer was not told of block %d; the last packet is %+v", bit, k)
		}
	}
	if r.p().weight() != 101 {
		t.Errorf("%d bits are set: the marking was not coarse", r.p().weight())
	}
}

// A source that could not clear a block ends the resync with its target, and stays UpToDate.
func TestCoarseSourceEndsWithItsTarget(t *testing.T) {
	r := newRig(t)
	r.source(3)
	r.starve(3)
	for _, bit := range []unit.Bit{1, 0, 2} {
		r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: bit.Sector(), Size: unit.BlockSize, BlockID: wire.IDSyncer})
		r.control(wire.Packet{Code: wire.PRSWriteAck, Sector: bit.Sector(), Size: unit.BlockSize, BlockID: wire.IDSyncer})
	}
	if r.p().weight() != 1 {
		t.Fatalf("%d bits are left, want the one that could not be cleared", r.p().weight())
	}
	r.data(peerState(state.Secondary, state.UpToDate, uint8(state.Established)))
	r.ticks()
	if r.p().repl != state.Established || r.d().disk != state.UpToDate || r.p().disk != state.UpToDate || r.p().weight() != 0 {
		t.Errorf("%v, disks %v and %v, %d bits", r.p().repl, r.d().disk, r.p().disk, r.p().weight())
	}
}

// A target that could not clear a block makes another pass.
func TestCoarseTargetAsksAgain(t *testing.T) {
	r := newRig(t)
	r.target(3)
	r.starve(3)
	r.p().rs.BeginPass(0)
	cleared := r.p().setInSync(unit.Bit(1).Sector(), unit.SectorsPerBit)
	if again := r.p().rs.BeginPass(0); cleared != 0 || !again {
		t.Errorf("%d bits were cleared, another pass: %v", cleared, again)
	}
}

// A block of a resync waits until its bit toward a third node is on disk, also where coarse marking
// has set that bit before.
func TestCoarseMarksAreSavedBeforeAResyncWrites(t *testing.T) {
	r := newRig(t)
	r.target(1)
	r.starve(1)
	d := r.d()
	d.absent = 1 << 0
	d.markAbsent(unit.Bit(100).Sector(), unit.SectorsPerBit)
	block := &peerReq{sector: unit.Bit(50).Sector(), bytes: unit.BlockSize}
	if r.p().thirdBitsAreStored(block) {
		t.Fatal("the block may be written while its bit is in memory only")
	}
	r.step(Event{Kind: EvTick})
	if r.bm.DirtySet(0) || !r.p().thirdBitsAreStored(block) {
		t.Error("the bit was not saved, or the block still waits")
	}
}
