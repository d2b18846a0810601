package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// A node votes when its backing device is measured, and keeps the size of a commit that comes
// before the last superblock of the move is written.
func TestResizeVoteWaitsForMove(t *testing.T) {
	const size = 2 * twinBits * unit.SectorsPerBit
	w := newNines(t)
	r := &rig{t: t, c: w.b.c, now: w.b.now, replies: map[uint64]state.RV{}, answers: map[uint64]int{}, kinds: map[uint64]CmdKind{}, holdMeta: true}
	r.c.cfg.AskSize = true
	ask := &wire.TwoPC{TID: 7, Target: wire.NoNode}
	ask.SetDDSFlags(wire.DDSFNoResync)
	r.data(wire.Packet{Code: wire.PTwoPCPrepRsz, TwoPC: ask})
	id := r.command(Command{Kind: CmdResize, Asked: true, Capacity: r.capacityOf(size)})
	if r.last(wire.PTwoPCYes) != nil {
		t.Fatal("it voted before the meta data had moved")
	}
	for r.last(wire.PTwoPCYes) == nil && len(r.metas) > 0 {
		m := r.metas[0]
		r.metas = r.metas[1:]
		r.step(Event{Kind: EvMetaDone, ID: m.ID})
	}
	if k := r.last(wire.PTwoPCYes); k == nil || k.Vote.Weak != uint64(size) || r.d().size == size || r.answers[id] != 0 {
		t.Fatalf("vote %+v, %d sectors, %d answers to the shell", k, r.d().size, r.answers[id])
	}
	r.data(wire.Packet{Code: wire.PTwoPCCommit, TwoPC: &wire.TwoPC{TID: 7, Target: wire.NoNode, Body: [2]uint64{0, uint64(size)}}})
	r.release()
	if d := r.d(); d.size != size || d.store.Size() != size || r.p().weight() != 0 || r.replies[id] != state.SSSuccess {
		t.Errorf("%d sectors, %d on disk, %d bits, answer %v", d.size, d.store.Size(), r.p().weight(), r.replies[id])
	}
}

// A growth that the node has proposed by itself, and that waits for its next try, must not keep the disk from being
// measured. The vote would have the old room, and the administrator's resize would succeed without a growth.
func TestResizeIsMeasuredWhileOwnGrowthWaits(t *testing.T) {
	const size = 2 * twinBits * unit.SectorsPerBit
	w := newNines(t)
	r := &rig{t: t, c: w.b.c, now: w.b.now, replies: map[uint64]state.RV{}, answers: map[uint64]int{}, kinds: map[uint64]CmdKind{}}
	r.c.cfg.AskSize = true
	r.d().proposeGrowth()
	r.step(Event{Kind: EvTick})
	own := r.last(wire.PTwoPCPrepRsz)
	if own == nil {
		t.Fatal("the node has proposed no growth")
	}
	r.control(wire.Packet{Code: wire.PTwoPCRetry, Vote: &wire.TwoPCReply{TID: own.TwoPC.TID, Initiator: uint32(own.TwoPC.Initiator)}})
	if r.last(wire.PTwoPCAbort) == nil {
		t.Fatal("the growth was not put off")
	}

	ask := &wire.TwoPC{TID: 7, Target: wire.NoNode}
	r.data(wire.Packet{Code: wire.PTwoPCPrepRsz, TwoPC: ask})
	if k := r.last(wire.PTwoPCYes); k != nil {
		t.Fatalf("it has offered %d sectors before the disk was measured", k.Vote.Weak)
	}
	r.command(Command{Kind: CmdResize, Asked: true, Capacity: r.capacityOf(size)})
	if k := r.last(wire.PTwoPCYes); k == nil || k.Vote.Weak != uint64(size) {
		t.Fatalf("vote %+v", k)
	}
}
