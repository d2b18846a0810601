package replication

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// A Primary loses its disk and then its peer, which is fenced. It has good data again as soon as it attaches its disk,
// although only the core knows that the peer is Outdated.
func TestAttachBesideFencedPeer(t *testing.T) {
	r := newRig(t)
	r.net.Fencing = FPResource
	r.pair()
	r.command(Command{Kind: CmdResOpts, Res: &ResOpts{OnNoData: OnDSuspendIO}})
	r.promote()
	r.command(Command{Kind: CmdDetach, Force: true})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if r.d().disk != state.Diskless || r.c.susp&SuspNoData == 0 {
		t.Fatalf("%v, suspended %v", r.d().disk, r.c.susp)
	}
	for _, h := range r.handlers {
		if h.Name == "fence-peer" {
			r.step(Event{Kind: EvHandlerDone, ID: h.ID, Errno: fenceOutdated})
		}
	}
	r.attach()
	if r.d().disk != state.UpToDate || r.p().disk != state.Outdated || r.c.susp != 0 {
		t.Errorf("%v, peer %v, suspended %v", r.d().disk, r.p().disk, r.c.susp)
	}
}

// If the peer could not be fenced, the disk is good again when the peer is back. Both disks have one generation and
// neither has crashed, so the handshake alone would not resync the blocks that the activity log has marked.
func TestAttachAppliesOwnLog(t *testing.T) {
	r := newRig(t)
	r.net.Fencing = FPResource
	r.pair()
	r.command(Command{Kind: CmdResOpts, Res: &ResOpts{OnNoData: OnDSuspendIO}})
	r.promote()
	r.command(Command{Kind: CmdDetach, Force: true})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.super = func(sb *md.Superblock) { sb.Flags |= md.PrimaryInd }
	r.attach()
	r.bm.Set(0, 0, 1024)
	for range 2 {
		r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	}
	if r.p().repl != state.WFBitMapS {
		t.Errorf("%v, %v with %d bits", r.n().state, r.p().repl, r.p().weight())
	}
}

// The same holds if both disks come back over a connection that has stayed up.
func TestAttachBothAppliesOwnLog(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.command(Command{Kind: CmdResOpts, Res: &ResOpts{OnNoData: OnDSuspendIO}})
	r.promote()
	r.command(Command{Kind: CmdDetach, Force: true})
	r.data(peerState(state.Secondary, state.Diskless, uint8(state.Established)))
	r.super = func(sb *md.Superblock) { sb.Flags |= md.PrimaryInd }
	r.attach()
	r.bm.Set(0, 0, 1024)
	own := wire.UUIDs{Current: r.gen().Current}
	r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &own})
	r.data(peerState(state.Secondary, state.Negotiating, uint8(state.Established)))
	if r.n().state == state.Connected {
		t.Fatalf("still connected: %v, %v with %d bits", r.d().disk, r.p().repl, r.p().weight())
	}
	r.up(own, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapS {
		t.Errorf("%v, %v with %d bits", r.n().state, r.p().repl, r.p().weight())
	}
}

// A peer attaches while writes are in flight to it, and may have refused them. Its acks come too late, so the bitmap
// that it gets marks those writes.
func TestPeerAttachesDuringWrites(t *testing.T) {
	for protocol, want := range map[Protocol]byte{ProtocolA: 3, ProtocolC: 1} { // acks of A are not waited for
		r := newRig(t)
		r.net.Protocol, r.net.UseRLE = protocol, false
		r.pair()
		r.promote()
		r.request(OpWrite, 1, 0, 4096)
		r.request(OpWrite, 2, 8, 4096)
		r.ackWrite()
		r.data(peerState(state.Secondary, state.Diskless, uint8(state.Established)))
		r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: rigUUID}})
		r.data(peerState(state.Secondary, state.Negotiating, uint8(state.Established)))
		if r.p().repl != state.WFBitMapS {
			t.Fatalf("%v", r.p().repl)
		}
		if i := slices.IndexFunc(r.sent, func(o Outbound) bool { return o.Packet.Code == wire.PBitmap }); i < 0 || r.sent[i].Packet.Bytes[0] != want {
			t.Errorf("protocol %v: the bitmap does not name the writes", protocol)
		}
	}
}

// A peer's state Ahead refers to our previous disk, until the peer answers the attach of the new one.
func TestAttachWhilePeerPullsAhead(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.Established)))
	r.command(Command{Kind: CmdDetach, Force: true})
	r.attach()
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.Ahead)))
	if r.d().disk != state.Negotiating || r.p().repl != state.Established {
		t.Fatalf("%v, %v", r.d().disk, r.p().repl)
	}
	r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}})
	r.data(peerState(state.Primary, state.UpToDate, uint8(state.WFBitMapS)))
	if r.p().repl != state.WFBitMapT {
		t.Errorf("%v, %v", r.d().disk, r.p().repl)
	}
}

// A resync target serves no read before it has the source's bitmap, because a block that is clean in its own bitmap may
// be old.
func TestNoLocalReadBeforeBitmap(t *testing.T) {
	r := newRig(t)
	r.super = func(sb *md.Superblock) { sb.Flags &^= md.Consistent }
	r.start(ResOpts{})
	r.attach()
	r.bm.Set(0, 8, 16)
	r.connect(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}, rigSectors, peerState(state.Primary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapT || r.d().disk != state.Inconsistent || r.d().mayReadLocal(0, 8) {
		t.Fatalf("%v, %v, may read %v", r.p().repl, r.d().disk, r.d().mayReadLocal(0, 8))
	}
	r.bitmap()
	r.data(wire.Packet{Code: wire.PSyncUUID, UUID: 0x2222222222222220})
	if r.p().repl != state.SyncTarget || !r.d().mayReadLocal(0, 8) {
		t.Errorf("%v, may read %v", r.p().repl, r.d().mayReadLocal(0, 8))
	}
}

// A node has come up without its disk, and was promoted on its peer's data. If its disk has changes that the peer
// lacks, the attach is refused and the disk stays unchanged, whatever the policies are. A disk from which the peer's
// data descend is attached.
func TestAttachNewerDisk(t *testing.T) {
	for _, c := range []struct {
		what            string
		current, bitmap uint64
		policy          uuid.Policy
		want            state.Disk
	}{
		{"written alone", rigUUID + 0x200, rigUUID, uuid.ASBDisconnect, state.Diskless},
		{"written alone, a policy for the Primary", rigUUID + 0x200, rigUUID, uuid.ASBDiscardSecond, state.Diskless},
		{"newer than what is in use", rigUUID + 0x200, rigUUID + 0x100, uuid.ASBDisconnect, state.Diskless},
		{"older", rigUUID, 0, uuid.ASBDisconnect, state.Negotiating},
	} {
		r := newRig(t)
		r.net.AfterSB1P = uint32(c.policy)
		r.start(ResOpts{})
		r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
		r.promote()
		r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}})
		r.super = func(sb *md.Superblock) { sb.CurrentUUID, sb.Peers[rigPeer].BitmapUUID = c.current, c.bitmap }
		id := r.attach()
		if ok := r.replies[id] == state.SSSuccess; r.d().disk != c.want || ok != (c.want != state.Diskless) || r.p().repl != state.Established {
			t.Errorf("%s: %v, %v, reply %v", c.what, r.d().disk, r.p().repl, r.replies[id])
		}
		if k := r.last(wire.PUUIDs); k != nil && k.UUIDs.Flags&wire.UUIDFlagDiscardMyData != 0 {
			t.Errorf("%s: the disk is given up", c.what)
		}
		if r.d().gens.Exposed() != rigUUID+0x100 {
			t.Errorf("%s: applications see %x", c.what, r.d().gens.Exposed())
		}
	}
}

// The peer of such a node goes on as if no disk had been attached.
func TestPeerAttachesNewerDisk(t *testing.T) {
	for _, role := range []state.Role{state.Primary, state.Secondary} {
		r := newRig(t)
		r.net.AfterSB1P = uint32(uuid.ASBDiscardSecond)
		r.super = func(sb *md.Superblock) { sb.CurrentUUID, sb.Peers[rigPeer].BitmapUUID = rigUUID+0x100, rigUUID }
		r.start(ResOpts{})
		r.attach()
		r.connect(wire.UUIDs{}, rigSectors, peerState(role, state.Diskless, 8))
		r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: rigUUID + 0x200, Bitmap: rigUUID, DirtyBits: 3}})
		r.sent = nil
		r.data(peerState(role, state.Negotiating, uint8(state.Established)))
		if r.p().repl != state.Established || r.d().disk != state.UpToDate || r.p().disk != state.Diskless || !r.ran("split-brain") || r.last(wire.PUUIDs) == nil {
			t.Errorf("%v: %v, %v, peer %v, %v, sent %+v", role, r.p().repl, r.d().disk, r.p().disk, r.handlers, r.sent)
		}
	}
}

// A Primary attaches a disk while its peer has none. Only that disk gets the writes, so the peer's disk counts as older
// when it is back.
func TestAttachBesideDisklessPeer(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.command(Command{Kind: CmdDetach, Force: true})
	r.data(peerState(state.Secondary, state.Diskless, uint8(state.Established)))
	r.attach()
	r.data(peerState(state.Secondary, state.Diskless, uint8(state.Established)))
	if g := r.gen(); r.d().disk != state.UpToDate || uuid.Same(g.Current, rigUUID) || !uuid.Same(g.Bitmap, rigUUID) {
		t.Errorf("%v, %v", r.d().disk, g)
	}
}

// A peer that finds a split brain may not answer. The attach then times out, and the next connection reports the split
// brain.
func TestAttachWithoutAnswer(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.connect(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.super = func(sb *md.Superblock) { sb.CurrentUUID, sb.Peers[rigPeer].BitmapUUID = rigUUID+0x200, rigUUID }
	r.attach()
	if r.d().disk != state.Negotiating {
		t.Fatalf("%v", r.d().disk)
	}
	for range 30 {
		r.now += 1e9
		r.step(Event{Kind: EvTick})
	}
	if r.n().state == state.Connected || r.d().disk != state.UpToDate {
		t.Fatalf("%v, %v", r.n().state, r.d().disk)
	}
	r.up(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.n().state != state.StandAlone || !r.ran("split-brain") {
		t.Errorf("%v, %v", r.n().state, r.handlers)
	}
}

// A diskless Primary refuses data that are older than what its applications saw. So our disk begins no generation for
// it before it has accepted our data. Otherwise each node would have a generation of its own.
func TestDisklessPrimaryMayRefuse(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.attach()
	was := r.gen()
	r.connect(wire.UUIDs{}, rigSectors, peerState(state.Primary, state.Diskless, 8))
	if r.gen() != was {
		t.Errorf("a generation before the peer said yes: %v", r.gen())
	}
	r.data(peerState(state.Primary, state.Diskless, uint8(state.Established)))
	if g := r.gen(); uuid.Same(g.Current, was.Current) || !uuid.Same(g.Bitmap, was.Current) {
		t.Errorf("what it writes belongs to %v", g)
	}
}

// A diskless Primary's write waits until our superblock says that the activity log is in use, even if its extent is in
// the log from our own time as Primary.
func TestPeersLogCounts(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.write(0) // makes the extent hot
	r.ack(0, 0)
	r.command(Command{Kind: CmdSecondary})
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	if r.c.role != state.Secondary {
		t.Fatal(r.c.role)
	}
	r.d().gens.CountBitsSince(rigPeer, rigUUID-0x100) // no generation begins, which the write would wait for
	r.holdMeta = true
	r.data(peerState(state.Primary, state.Diskless, uint8(state.Established)))
	early := false
	r.holdDisk = func(io DiskIO) bool {
		early = early || io.Op == OpWrite && r.storedFlags()&md.PrimaryInd == 0
		return false
	}
	r.data(wire.Packet{Code: wire.PData, Sector: 0, DataLen: 4096, Seq: 1, Flags: wire.DPSendWriteAck, BlockID: 7})
	if r.last(wire.PWriteAck) != nil {
		t.Error("written while the superblock is on its way")
	}
	r.holdMeta = false
	for len(r.metas) > 0 {
		m := r.metas[0]
		r.metas = r.metas[1:]
		r.endMeta(m)
		r.step(Event{Kind: EvTick})
	}
	if r.last(wire.PWriteAck) == nil || early {
		t.Errorf("written: %v, too early: %v", r.last(wire.PWriteAck) != nil, early)
	}
}

// Applications wrote to the peer while we had no disk. The old disk is attached, and the peer is lost before the
// handshake. The disk must not become UpToDate, although no node is Primary now.
func TestStaleDiskLeftAlone(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.command(Command{Kind: CmdDetach, Force: true})
	r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}}) // it began one for us
	r.data(peerState(state.Secondary, state.UpToDate, uint8(state.Established)))
	r.write(1)
	r.ack(1, 0)
	r.command(Command{Kind: CmdSecondary})
	r.control(wire.Packet{Code: wire.PBarrierAck, Barrier: r.last(wire.PBarrier).Barrier, SetSize: 1})
	r.attach()
	if r.c.role != state.Secondary || r.d().disk != state.Negotiating || !r.completed(1) {
		t.Fatalf("%v, %v, written %v", r.c.role, r.d().disk, r.completed(1))
	}
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	if id := r.command(Command{Kind: CmdPrimary}); r.d().disk != state.Diskless || r.replies[id] != state.SSNoUpToDateDisk {
		t.Errorf("%v, primary: %v", r.d().disk, r.replies[id])
	}
}

// A failed attach is answered only when the disk's I/O has ended, because the caller then closes the disk.
func TestFailedAttachWaitsForIO(t *testing.T) {
	r := newRig(t)
	r.start(ResOpts{})
	r.holdMeta = true
	id := r.attach()
	r.command(Command{Kind: CmdPrimary, Force: true})
	r.holdDisk = func(DiskIO) bool { return true }
	r.request(OpRead, 0, 0, 4096)
	if len(r.ios) != 1 {
		t.Fatalf("%v, %d reads of the disk", r.d().disk, len(r.ios))
	}
	r.failMeta, r.holdMeta = true, false
	for _, m := range r.metas {
		r.endMeta(m)
	}
	r.metas = nil
	r.step(Event{Kind: EvTick})
	if r.answers[id] != 0 {
		t.Errorf("answered while the disk is %v", r.d().disk)
	}
	r.release()
	if r.answers[id] != 1 || r.replies[id].OK() || r.d().disk != state.Diskless {
		t.Errorf("%d answers, %v, the disk is %v", r.answers[id], r.replies[id], r.d().disk)
	}
}

// A peer without a disk takes a Negotiating disk for UpToDate, because the wire cannot say that it is going to be
// Outdated. No write may be acknowledged in that belief: any UpToDate disk of the generation would later overwrite it.
func TestOutdatedDiskIsAttachedBesideADisklessPrimary(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.command(Command{Kind: CmdDetach, Force: true})
	diskless := peerState(state.Primary, state.Diskless, uint8(state.Established))
	r.data(diskless)
	r.super = func(sb *md.Superblock) { sb.Flags &^= md.WasUpToDate }
	r.attach()
	if r.d().disk != state.Negotiating {
		t.Fatalf("the disk is %v", r.d().disk)
	}
	r.data(diskless)
	if r.d().disk != state.Outdated || r.n().usable() {
		t.Errorf("the disk is %v, and the connection is %v", r.d().disk, r.n().state)
	}
}
