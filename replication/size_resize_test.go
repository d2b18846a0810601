package replication

import (
	"bytes"
	"regexp"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// capacityOf is what the rig's backing device offers when its data area has so
// many sectors.
func (r *rig) capacityOf(size unit.Sector) *Capacity {
	bytes := uint64(size)*512 + 1<<20
	shape := md.DefaultShape(md.Internal, bytes, uint32(max(r.peers, 1)))
	l, err := shape.Layout()
	if err != nil {
		r.t.Fatal(err)
	}
	return &Capacity{Layout: l, Ring: shape.Ring, MaxSize: size}
}

func (r *rig) sizes(d, c unit.Sector, dds uint16) {
	r.data(wire.Packet{Code: wire.PSizes, Sizes: &wire.Sizes{DSize: d, CSize: c, MaxBioSize: 1 << 20, DDSFlags: dds,
		Limits: wire.QueueLimits{LogicalBlockSize: 512, PhysicalBlockSize: 512}}})
}

// supers decodes the superblocks among what was written to the meta-data device.
func supers(t *testing.T, list []MetaIO, at uint64) (out []md.Superblock) {
	t.Helper()
	for _, m := range list {
		if m.Off == at && m.Mem != nil {
			sb, err := md.Decode(m.Mem)
			if err != nil {
				t.Fatal(err)
			}
			out = append(out, sb)
		}
	}
	return out
}

// A move of the meta data takes DRBD's steps: a superblock at the new location that relies on nothing, a fresh activity
// log, the bitmap, and a superblock that relies on both. The old superblock is erased after the first step.
func TestMetaDataMove(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.attach()
	r.step(Event{Kind: EvTick})
	r.bm.Set(0, 5, 9)
	k := r.capacityOf(2 * rigSectors)
	old := r.d().store.Layout().Superblock
	r.holdMeta = true
	id := r.command(Command{Kind: CmdResize, Capacity: k, Force: true})
	var kinds string
	for steps := 0; r.answers[id] == 0 && steps < 50; steps++ {
		if len(r.metas) == 0 {
			t.Fatalf("stuck after %q", kinds)
		}
		for _, m := range r.metas {
			switch {
			case m.Off == k.Layout.Superblock:
				sb := supers(t, []MetaIO{m}, m.Off)[0]
				marked := sb.Flags&md.ALDisabled != 0 && sb.Peers[rigPeer].Flags&md.PeerFullSync != 0
				if !m.Durable || sb.EffectiveSize != 2*rigSectors || sb.BMOffset != k.Layout.BMOffset {
					t.Errorf("superblock: %d sectors, bitmap at %d, flags %#x", sb.EffectiveSize, sb.BMOffset, sb.Flags)
				}
				if marked {
					kinds += "M"
				} else {
					kinds += "S"
				}
			case m.Off == old && bytes.Equal(m.Mem, make([]byte, pageSize)):
				kinds += "0"
			case m.Off >= k.Layout.AL && m.Off < k.Layout.Superblock:
				kinds += "a"
			case m.Off >= k.Layout.Bitmap && m.Off < k.Layout.AL:
				kinds += "b"
			default:
				t.Errorf("write at %d, new meta data begin at %d", m.Off, k.Layout.Bitmap)
			}
		}
		list := r.metas
		r.metas = nil
		for _, m := range list {
			r.endMeta(m)
		}
		r.step(Event{Kind: EvTick})
	}
	if !regexp.MustCompile("^M0M*a{8}bS+$").MatchString(kinds) {
		t.Errorf("order of writes %q", kinds)
	}
	if r.replies[id] != state.SSSuccess || r.d().size != 2*rigSectors || r.d().store.IsMoving() {
		t.Errorf("%v, %d sectors, moving %v", r.replies[id], r.d().size, r.d().store.IsMoving())
	}
	if w := r.p().weight(); w != 4+rigBits {
		t.Errorf("%d bits set, want those from before and the new ones", w)
	}
}

// The new place may overlap the old one. So nothing else is written there before the new superblock is stable: not by
// a job that was already queued, and not after that superblock has failed.
func TestMoveBeginsWithTheSuperblock(t *testing.T) {
	r := newRig(t)
	r.volatile = true
	r.pair()
	k := r.capacityOf(2 * rigSectors)
	r.holdMeta, r.holdDisk = true, func(DiskIO) bool { return true }
	r.d().store.Sync(nil)
	r.command(Command{Kind: CmdResize, Capacity: k})
	r.d().store.WriteBitmap(nil)
	failed := 0
	for len(r.metas) > 0 {
		m := r.metas[0]
		r.metas = r.metas[1:]
		ev := Event{Kind: EvMetaDone, ID: m.ID}
		if m.Off == k.Layout.Superblock {
			ev.Errno = errNoSpace
			failed++
		} else if r.d().store.Layout() == k.Layout {
			t.Errorf("a write at byte %d, although no superblock names the new place", m.Off)
		}
		r.step(ev)
	}
	if failed == 0 {
		t.Error("the move has not begun")
	}
}

// A node without a disk takes the limits of its peer's disk. A disk that is being given up still needs its last flush.
func TestSizesDoNotCancelTheLastFlush(t *testing.T) {
	r := newRig(t)
	r.volatile = true
	r.pair()
	r.data(peerState(state.Primary, state.UpToDate, 10))
	r.holdDisk = func(DiskIO) bool { return true }
	r.data(wire.Packet{Code: wire.PData, DataLen: 4096, Size: 4096, BlockID: 1, Seq: 1})
	r.command(Command{Kind: CmdDetach, Force: true})
	if len(r.ios) != 1 || r.d().disk != state.Detaching {
		t.Fatalf("the disk is %v, and has the I/O %+v", r.d().disk, r.ios)
	}
	r.sizes(rigSectors, rigSectors, 0)
	r.endDisk(r.ios[0], 0)
	r.step(Event{Kind: EvTick})
	if last := r.ios[len(r.ios)-1]; last.Op != OpFlush {
		t.Errorf("the disk is %v without a flush", r.d().disk)
	}
}

// Requests wait while the meta data move, and are done after.
func TestMoveUnderLoad(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.request(OpWrite, 0, 0, 4096)
	id := r.command(Command{Kind: CmdResize, Capacity: r.capacityOf(2 * rigSectors)})
	r.request(OpWrite, 1, 64, 4096)
	if r.completed(0) || r.answers[id] != 0 {
		t.Fatal("a write is in flight")
	}
	p := *r.last(wire.PData)
	r.ackWrite()
	if !r.completed(0) || r.last(wire.PData).BlockID != p.BlockID {
		t.Fatal("a write was sent while the activity log is being moved")
	}
	b := r.last(wire.PBarrier)
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: b.Barrier, SetSize: 1})
	if s := r.last(wire.PSizes); s.Sizes.CSize != 0 || s.Sizes.DSize != 2*rigSectors {
		t.Fatalf("the peer was told %+v", s.Sizes)
	}
	if r.d().size != rigSectors || r.answers[id] != 0 {
		t.Fatalf("%d sectors before the peer has them", r.d().size)
	}
	r.sizes(2*rigSectors, 2*rigSectors, 0)
	if r.d().size != 2*rigSectors || r.replies[id] != state.SSSuccess {
		t.Fatalf("%d sectors, %v", r.d().size, r.replies[id])
	}
	if r.p().repl != state.SyncSource {
		t.Errorf("the new space is not synchronised: %v", r.p().repl)
	}
	r.ackWrite()
	if r.errnoOf(1) != 0 {
		t.Error("the write that waited failed")
	}
}

// A crash of the disk in the middle of a move ends it.
func TestMoveFails(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.failMeta = true
	id := r.command(Command{Kind: CmdResize, Capacity: r.capacityOf(2 * rigSectors)})
	if r.replies[id] != state.SSUnknownError || r.d().disk != state.Diskless || r.d().store.IsMoving() || r.d().frozen != 0 {
		t.Errorf("%v, disk %v, moving %v", r.replies[id], r.d().disk, r.d().store.IsMoving())
	}
	if r.d().size != rigSectors {
		t.Errorf("%d sectors", r.d().size)
	}
}

// A peer's resize is answered when the shell has measured our device.
func TestPeerResizes(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.c.cfg.AskSize = true
	n := len(r.sent)
	r.sizes(2*rigSectors, 0, 0)
	if len(r.sent) != n {
		t.Fatal("answered before the shell")
	}
	r.command(Command{Kind: CmdResize, Asked: true, Capacity: r.capacityOf(2 * rigSectors)})
	s := r.last(wire.PSizes).Sizes
	if r.d().size != 2*rigSectors || s.DSize != 2*rigSectors || s.CSize != 2*rigSectors {
		t.Errorf("%d sectors, answer %+v", r.d().size, s)
	}
	if r.p().repl != state.WFSyncUUID {
		t.Errorf("%v", r.p().repl)
	}
}

// A volume whose block device cannot grow neither offers nor accepts a larger size. It does when it is unpinned.
func TestPinned(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.c.cfg.AskSize = true
	r.command(Command{Kind: CmdPin, Force: true})
	r.sizes(2*rigSectors, 0, 0)
	r.command(Command{Kind: CmdResize, Asked: true, Capacity: r.capacityOf(2 * rigSectors)})
	s := r.last(wire.PSizes).Sizes
	if r.d().size != rigSectors || s.DSize != rigSectors || s.CSize != rigSectors || r.p().repl != state.Established {
		t.Errorf("%d sectors, answer %+v, %v", r.d().size, s, r.p().repl)
	}
	r.command(Command{Kind: CmdPin})
	id := r.command(Command{Kind: CmdResize})
	if r.last(wire.PSizes).Sizes.DSize != 2*rigSectors {
		t.Error("the peer is not told")
	}
	r.sizes(2*rigSectors, 2*rigSectors, 0)
	if r.d().size != 2*rigSectors || r.replies[id] != state.SSSuccess {
		t.Errorf("%d sectors, %v", r.d().size, r.replies[id])
	}
}

// A Primary that keeps its size refuses a resize, and the node that asked reports why.
func TestPeerRefuses(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.data(peerState(state.Primary, state.UpToDate, 8))
	id := r.command(Command{Kind: CmdResize, Capacity: r.capacityOf(2 * rigSectors)})
	if r.answers[id] != 0 {
		t.Fatal("answered before the peer")
	}
	r.sizes(rigSectors, rigSectors, 0)
	if r.replies[id] != state.SSNotSupported || r.d().size != rigSectors || r.p().repl != state.Established {
		t.Errorf("%v, %d sectors, %v", r.replies[id], r.d().size, r.p().repl)
	}
	id = r.command(Command{Kind: CmdResize})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if r.answers[id] != 1 {
		t.Error("the peer is gone, and the command waits")
	}
}

// What resize refuses before anything has changed.
func TestResizeRefused(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	for _, x := range []struct {
		cmd  Command
		want state.RV
	}{
		{Command{Capacity: r.capacityOf(rigSectors / 2)}, errImplicitShrink},
		{Command{Size: rigSectors / 2}, state.SSDeviceInUse},
		{Command{Vol: 1}, state.SSUnknownError},
	} {
		x.cmd.Kind = CmdResize
		if id := r.command(x.cmd); r.replies[id] != x.want || r.d().size != rigSectors || r.d().store.Layout() != r.capacityOf(rigSectors).Layout {
			t.Errorf("%+v: %v, want %v", x.cmd, r.replies[id], x.want)
		}
	}
}

// A node that grows while it connects to a peer of its generation has the new space resynced, even if fencing leaves
// both disks Consistent until they meet.
func TestGrownWhileConnecting(t *testing.T) {
	for _, disk := range []state.Disk{state.UpToDate, state.Consistent} {
		r := newRig(t)
		if disk == state.Consistent {
			r.net.Fencing = FPResource
		}
		r.super = func(sb *md.Superblock) { sb.EffectiveSize = rigSectors / 2 }
		r.start(ResOpts{})
		r.attach()
		if r.d().disk != disk {
			t.Fatal(r.d().disk)
		}
		r.connect(wire.UUIDs{Current: rigUUID, DirtyBits: rigBits / 2}, rigSectors, peerState(state.Secondary, disk, 8))
		r.step(Event{Kind: EvTick})
		r.up(wire.UUIDs{Current: rigUUID, DirtyBits: rigBits / 2}, rigSectors, peerState(state.Secondary, disk, 8))
		if r.p().repl != state.WFBitMapS {
			t.Errorf("%v: %v with %d bits", disk, r.p().repl, r.p().weight())
		}
	}
}

// A volume that grows as its disk is attached has its new space synchronised as well, whether
// the peer grew before or grows now.
func TestGrownWhileAttaching(t *testing.T) {
	for _, had := range []unit.Sector{rigSectors, rigSectors / 2} {
		r := newRig(t)
		r.pair()
		r.command(Command{Kind: CmdDetach, Force: true})
		r.sizes(rigSectors, had, 0)
		r.super = func(sb *md.Superblock) { sb.EffectiveSize = rigSectors / 2 }
		r.attach()
		for range 2 {
			grown := wire.UUIDs{Current: rigUUID, DirtyBits: rigBits / 2}
			if r.n().state == state.Connecting {
				r.up(grown, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
				continue
			}
			r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &grown})
			r.data(peerState(state.Secondary, state.UpToDate, uint8(state.Established)))
		}
		if r.d().disk != state.UpToDate || r.p().repl != state.WFBitMapS {
			t.Errorf("the peer had %d sectors: %v, %v", had, r.d().disk, r.p().repl)
		}
	}
}

// A Primary does not give up its connection for that: it would lose its only good data.
func TestPrimaryGrowsWhileAttaching(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.command(Command{Kind: CmdDetach, Force: true})
	r.super = func(sb *md.Superblock) { sb.EffectiveSize = rigSectors / 2 }
	r.attach()
	r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: rigUUID, DirtyBits: rigBits / 2}})
	r.data(peerState(state.Secondary, state.UpToDate, uint8(state.Established)))
	if r.d().disk != state.UpToDate || r.p().repl != state.Established {
		t.Errorf("%v, %v", r.d().disk, r.p().repl)
	}
}

// A disk that is attached without a connection keeps its size, whatever the peer had. The new space is resynced when
// both grow together.
func TestNoGrowthAlone(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.command(Command{Kind: CmdDetach, Force: true})
	r.super = func(sb *md.Superblock) { sb.EffectiveSize = rigSectors / 2 }
	r.attach()
	if r.d().size != rigSectors/2 {
		t.Errorf("%d sectors", r.d().size)
	}
	for range 2 {
		r.up(wire.UUIDs{Current: rigUUID, DirtyBits: rigBits / 2}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	}
	if r.d().size != rigSectors || r.p().repl != state.WFBitMapS {
		t.Errorf("%d sectors, %v", r.d().size, r.p().repl)
	}
}

// The source of new space is the node that both saw as Primary at the resize. The other node does not become Primary
// before it has answered.
func TestResizeAndPromotion(t *testing.T) {
	r := newRig(t)
	r.net.TwoPrimaries = true
	r.disk.DiskSize = rigSectors / 2
	r.pair()
	r.promote()
	r.command(Command{Kind: CmdResize, Size: rigSectors})
	r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateRole, Value: wire.StateWord(0).WithRole(uint8(state.Primary))})
	if rv := state.RV(r.last(wire.PStateChgReply).RetCode); rv != state.SSInTransientState {
		t.Errorf("the peer's promotion: %v", rv)
	}
	r.sizes(rigSectors, rigSectors, 0)
	if r.n().role != state.Secondary || r.p().repl != state.SyncSource || r.p().weight() != rigBits/2 {
		t.Errorf("peer %v: %v with %d bits", r.n().role, r.p().repl, r.p().weight())
	}
}

// A node hears of a resize while its promotion is pending. Only the answer to the promotion tells it which node is the
// source of the new space.
func TestResizeCrossesPromotion(t *testing.T) {
	for rv, want := range map[state.RV]state.Repl{state.SSSuccess: state.SyncSource, state.SSInTransientState: state.WFSyncUUID} {
		r := newRig(t)
		r.disk.DiskSize = rigSectors / 2
		r.pair()
		r.command(Command{Kind: CmdPrimary})
		r.data(wire.Packet{Code: wire.PSizes, Sizes: &wire.Sizes{DSize: rigSectors, USize: rigSectors, MaxBioSize: 1 << 20}})
		if r.d().size != rigSectors || r.p().repl != state.Established {
			t.Fatalf("%d sectors, %v", r.d().size, r.p().repl)
		}
		r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(rv)})
		if r.p().repl != want {
			t.Errorf("promotion: %v; %v, want %v", rv, r.p().repl, want)
		}
	}
}

// Nothing is resized while the peer may count us as Primary and we don't yet.
func TestNoResizeDuringPromotion(t *testing.T) {
	r := newRig(t)
	r.disk.DiskSize = rigSectors / 2
	r.pair()
	r.command(Command{Kind: CmdPrimary})
	if id := r.command(Command{Kind: CmdResize, Size: rigSectors}); r.replies[id] != state.SSInTransientState || r.count(wire.PSizes) != 1 {
		t.Errorf("resize: %v, %d times P_SIZES", r.replies[id], r.count(wire.PSizes))
	}
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	if id := r.command(Command{Kind: CmdResize, Size: rigSectors}); r.c.role != state.Primary || !r.p().sourceOfGrowth || r.replies[id] == state.SSInTransientState {
		t.Errorf("%v, resize: %v", r.c.role, r.replies[id])
	}
}

// A Primary that loses its peer before the peer has the new space begins a generation, as it would without a resize. If
// the peer goes on too, that must be detected as a split brain.
func TestPeerLostWhileGrowing(t *testing.T) {
	for grow, dirty := range map[bool]uint64{false: 0, true: rigBits / 2} {
		r := newRig(t)
		r.disk.DiskSize = rigSectors / 2
		r.pair()
		r.promote()
		if grow {
			r.command(Command{Kind: CmdResize, Size: rigSectors})
		}
		r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		is := r.gen()
		if uuid.Same(is.Current, rigUUID) || !uuid.Same(is.Bitmap, rigUUID) || r.p().weight() != dirty {
			t.Errorf("grow %v: %v with %d bits", grow, is, r.p().weight())
		}
	}
}

// A resize is answered even if our disk fails before the peer has answered.
func TestDiskLostWhileGrowing(t *testing.T) {
	r := newRig(t)
	r.disk.DiskSize = rigSectors / 2
	r.pair()
	r.promote()
	id := r.command(Command{Kind: CmdResize, Size: rigSectors})
	r.command(Command{Kind: CmdDetach, Force: true})
	r.sizes(rigSectors, rigSectors, 0)
	if rv, ok := r.replies[id]; !ok || rv != state.SSNoLocalDisk || r.p().resizing {
		t.Errorf("resize: %v (answered %v), waits %v", rv, ok, r.p().resizing)
	}
}

// New space would stay out of sync if a verify began before its resync.
func TestResizeAndVerify(t *testing.T) {
	grown := func() *rig {
		r := newRig(t)
		r.net.VerifyAlg = "crc32c"
		r.disk.DiskSize = rigSectors / 2
		r.pair()
		r.promote()
		return r
	}
	r := grown()
	r.command(Command{Kind: CmdVerify, Peer: rigPeer})
	if id := r.command(Command{Kind: CmdResize, Size: rigSectors}); r.replies[id] != errResizeResync {
		t.Errorf("resize before the peer has agreed to a verify: %v", r.replies[id])
	}
	r = grown()
	r.command(Command{Kind: CmdResize, Size: rigSectors})
	r.data(wire.Packet{Code: wire.PStateChgReq, Mask: wire.StateConn, Value: wire.StateWord(0).WithConn(uint8(state.VerifyS))})
	if rv := state.RV(r.last(wire.PStateChgReply).RetCode); rv != state.SSResyncRunning || r.p().repl != state.Established {
		t.Errorf("verify before the peer has answered a resize: %v, %v", rv, r.p().repl)
	}
	if id := r.command(Command{Kind: CmdVerify, Peer: rigPeer}); r.replies[id] != state.SSResyncRunning {
		t.Errorf("a verify of ours: %v", r.replies[id])
	}
	r.sizes(rigSectors, rigSectors, 0)
	if r.p().repl != state.SyncSource {
		t.Errorf("then: %v", r.p().repl)
	}
}

// A node whose disk fails while it stores the sync UUID does not become the source. The peer has all data, and has gone
// on without the resync of new space.
func TestDiskLostBeforeResync(t *testing.T) {
	r := newRig(t)
	r.disk.DiskSize = rigSectors / 2
	r.pair()
	r.promote()
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
	r.request(OpWrite, 1, 0, 4096)
	r.ackWrite()
	r.command(Command{Kind: CmdResize, Size: rigSectors})
	r.holdMeta = true
	r.sizes(rigSectors, rigSectors, 0)
	if len(r.metas) == 0 {
		t.Fatal("no sync UUID is noted")
	}
	r.failDisk()
	if r.d().disk >= state.Inconsistent || r.p().disk != state.UpToDate || r.count(wire.PSyncUUID) != 0 {
		t.Errorf("our disk %v, the peer's %v, %d times P_SYNC_UUID", r.d().disk, r.p().disk, r.count(wire.PSyncUUID))
	}
}

// A peer without a disk does not limit the size, and neither does one that loses its disk before it answers.
func TestResizeBesideDiskless(t *testing.T) {
	for _, lost := range []bool{false, true} {
		r := newRig(t)
		r.pair()
		gone := func() { r.data(peerState(state.Secondary, state.Diskless, uint8(state.Established))) }
		if !lost {
			gone()
		}
		id := r.command(Command{Kind: CmdResize, Capacity: r.capacityOf(2 * rigSectors)})
		if lost {
			if r.answers[id] != 0 {
				t.Fatal("answered before the peer")
			}
			gone()
		}
		if r.replies[id] != state.SSSuccess || r.d().wanted != nil {
			t.Errorf("the disk goes meanwhile %v: %v, answered %d times", lost, r.replies[id], r.answers[id])
		}
		r.sizes(2*rigSectors, rigSectors, 0) // the disk comes, and is as large
		if r.d().size != 2*rigSectors {
			t.Errorf("the disk goes meanwhile %v: %d sectors when there is a disk", lost, r.d().size)
		}
	}
}

// Two disks that are attached at the same time learn only from each other that there is room to grow. The new
// space is synchronised then too.
func TestGrownWhileBothAttach(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.command(Command{Kind: CmdDetach, Force: true})
	r.sizes(0, rigSectors/2, 0)
	r.data(peerState(state.Secondary, state.Diskless, uint8(state.Established)))
	r.super = func(sb *md.Superblock) { sb.EffectiveSize = rigSectors / 2 }
	r.attach()
	if r.d().size != rigSectors/2 || r.d().disk != state.Negotiating {
		t.Fatalf("the disk is %v with %d sectors", r.d().disk, r.d().size)
	}
	r.sizes(rigSectors, rigSectors/2, 0)
	r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: rigUUID}})
	r.data(peerState(state.Secondary, state.Negotiating, uint8(state.Established)))
	if r.n().state == state.Connecting {
		r.up(wire.UUIDs{Current: rigUUID, DirtyBits: rigBits / 2}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	}
	if r.p().repl != state.WFBitMapS {
		t.Errorf("%v with %d bits", r.p().repl, r.p().weight())
	}
}
