package replication

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// thin gives the rig's node a shell and a peer that support thin resyncs.
func (r *rig) thin() {
	r.d().limits.Thin = true
	r.n().release, r.n().version = release.Current, 118 // The first level with P_RS_SPLIT.
	if r.p().repl == state.SyncTarget {                 // At that level a source has told its generations, and that it has begun.
		r.p().exchange().peerUUIDs, r.p().peerRepl = &uuid9.Ancestry{Current: r.d().gens.Current()}, uint8(state.SyncSource)
	}
}

// answerRequests plays the source: it answers each resync request from r.sent[from] on, also those that
// its answers lead to, and returns the requests. The source has data in the blocks for which has is true.
func (r *rig) answerRequests(from int, has func(unit.Bit) bool) (asked []wire.Packet) {
	for i := from; i < len(r.sent); i++ {
		k := r.sent[i].Packet
		if k.Code != wire.PRSThinReq && k.Code != wire.PRSDataRequest {
			continue
		}
		asked = append(asked, k)
		var filled uint64
		for at := uint32(0); at < k.Size; at += unit.BlockSize {
			if has(unit.BitOf(k.Sector) + unit.Bit(at/unit.BlockSize)) {
				filled |= 1 << (at / PieceSize(k.Size))
			}
		}
		request := peerReq{p: r.p(), thin: k.Code == wire.PRSThinReq, bytes: k.Size}
		switch {
		case request.thin && filled == 0:
			r.data(wire.Packet{Code: wire.PRSDeallocated, Sector: k.Sector, Size: k.Size})
		case request.worthSplitting(filled):
			r.control(wire.Packet{Code: wire.PRSSplit, Sector: k.Sector, Size: k.Size, BlockID: filled})
		default:
			r.data(wire.Packet{Code: wire.PRSDataReply, Sector: k.Sector, BlockID: wire.IDSyncer, DataLen: k.Size})
		}
	}
	return asked
}

// A target writes exactly the blocks that have data, clears all others once, and needs few requests for that.
func TestThinTargetWritesOnlyData(t *testing.T) {
	data := []unit.Bit{1000, 1004, 5000, 9999, rigBits - 1}
	r := newRig(t)
	r.target(rigBits)
	r.thin()
	var written []unit.Bit
	cleared := 0
	r.holdDisk = func(io DiskIO) bool {
		for i := range unit.Bit(io.Bytes / unit.BlockSize) {
			switch b := unit.BitOf(io.Sector) + i; {
			case io.Op == OpWrite && b >= 4*32: // The first four requests were made before r.thin.
				written = append(written, b)
			case io.Op != OpWrite && (!io.Clear || io.MayUnmap):
				t.Fatalf("the disk was asked for %+v", io)
			default:
				cleared++
			}
		}
		return false
	}
	asked := r.answerRequests(0, func(b unit.Bit) bool { return slices.Contains(data, b) })
	slices.Sort(written)
	if !slices.Equal(written, data) || cleared != rigBits-len(data) {
		t.Errorf("blocks %v were written and %d were cleared", written, cleared)
	}
	if len(asked) > 140 || r.p().repl != state.Established || r.d().disk != state.UpToDate {
		t.Errorf("%d requests for 64 MiB, then %v and %v", len(asked), r.p().repl, r.d().disk)
	}
}

// With a kernel as the source, requests do not grow, whatever the answers are.
func TestThinTargetBesideKernel(t *testing.T) {
	r := newRig(t)
	r.target(rigBits)
	r.d().limits.Thin = true
	asked := r.answerRequests(0, func(unit.Bit) bool { return false })
	if last := asked[len(asked)-1]; len(asked) != rigBits/32 || last.Code != wire.PRSThinReq || r.d().disk != state.UpToDate {
		t.Errorf("%d requests, the last one %v, then %v", len(asked), last.Code, r.d().disk)
	}
}

// What the options say about discards decides how a range is cleared.
func TestClearingFollowsOptions(t *testing.T) {
	for _, c := range []struct {
		granularity uint32
		trusted     bool
		want        DiskIO
	}{
		{0, true, DiskIO{Op: OpDiscard, Clear: true}},
		{65536, true, DiskIO{Op: OpDiscard, Clear: true, MayUnmap: true}},
		{0, false, DiskIO{Op: OpWriteZeroes}},
		{65536, false, DiskIO{Op: OpWriteZeroes, MayUnmap: true}},
	} {
		r := newRig(t)
		r.disk.RSDiscardGran, r.disk.DiscardZeroes = c.granularity, c.trusted
		r.target(1)
		r.thin()
		var io DiskIO
		r.p().clearing(&io)
		if io != c.want {
			t.Errorf("granularity %d, trusted %v: %+v", c.granularity, c.trusted, io)
		}
	}
}

// A write waits while its range is looked up in the map of holes, and reaches the target after the answer that the
// range is a hole. A lookup waits for a write to its range.
func TestWriteRacesWithHole(t *testing.T) {
	r := newRig(t)
	r.source(512)
	r.thin()
	r.promote()
	r.zero = true
	r.holdDisk = func(DiskIO) bool { return true }
	r.data(wire.Packet{Code: wire.PRSThinReq, Sector: 0, Size: 1 << 20, BlockID: wire.IDSyncer})
	r.request(OpWrite, 1, 1024, 4096)
	if len(r.ios) != 1 || !r.ios[0].MapOnly || r.last(wire.PData) != nil {
		t.Fatalf("the disk has %+v, and the write was sent: %v", r.ios, r.last(wire.PData) != nil)
	}
	r.release()
	at := func(code wire.Code) int {
		return slices.IndexFunc(r.sent, func(o Outbound) bool { return o.Packet.Code == code })
	}
	if hole, write := at(wire.PRSDeallocated), at(wire.PData); hole < 0 || write < hole {
		t.Fatalf("the hole is packet %d, and the write is packet %d", hole, write)
	}

	r.p().conf.CMinRate = 0 // Nothing but the write holds the request back.
	r.ios, r.holdDisk = nil, func(DiskIO) bool { return true }
	r.request(OpWrite, 2, 3000, 4096)
	r.data(wire.Packet{Code: wire.PRSThinReq, Sector: 2048, Size: 1 << 20, BlockID: wire.IDSyncer})
	if len(r.ios) != 1 || r.ios[0].Op != OpWrite {
		t.Errorf("the disk has %+v", r.ios)
	}
}

// A map that knows of no hole, or that fails, leads to a read and is no error of the disk.
func TestMapWithoutHole(t *testing.T) {
	r := newRig(t)
	r.source(32)
	r.thin()
	r.holdDisk = func(io DiskIO) bool { return io.MapOnly }
	r.data(wire.Packet{Code: wire.PRSThinReq, Sector: 0, Size: 128 << 10, BlockID: wire.IDSyncer})
	r.failDisk()
	if r.last(wire.PRSDataReply) == nil || r.d().disk != state.UpToDate {
		t.Errorf("no data were sent; the disk is %v", r.d().disk)
	}
}

// A split that answers no request, or that was not agreed on, ends the connection.
func TestUnexpectedSplit(t *testing.T) {
	for _, agreed := range []bool{true, false} {
		r := newRig(t)
		r.target(32)
		k := wire.Packet{Code: wire.PRSSplit, Size: 128 << 10, BlockID: 1}
		if agreed {
			r.thin()
			k.Sector = 256
		}
		r.control(k)
		if r.p().established() {
			t.Errorf("agreed %v: the connection has stayed", agreed)
		}
	}
}

// Only a c-max-rate that the configuration names limits an automatic resync.
func TestAutomaticRateLimit(t *testing.T) {
	for _, c := range []struct {
		kib  uint32
		set  bool
		want int // KiB in one tick
	}{{102400, false, rigBits * 4}, {0, false, rigBits * 4}, {102400, true, 10240}, {2560, false, 256}} {
		r := newRig(t)
		r.target(rigBits)
		r.p().conf.CMaxRate, r.p().conf.CMaxRateSet = c.kib, c.set
		r.now += syncrate.Tick
		r.step(Event{Kind: EvTick})
		before, got := int(r.p().traffic.Asked()/2), 0
		for _, k := range r.answerRequests(0, func(unit.Bit) bool { return true }) {
			got += int(k.Size >> 10)
		}
		if got < c.want || got > c.want+before {
			t.Errorf("c-max-rate %d, set %v: %d KiB in a tick, want %d", c.kib, c.set, got, c.want)
		}
	}
}

// A rate that is configured in the middle of a tick does not get the unlimited credit of that tick.
func TestRateNamedDuringResync(t *testing.T) {
	r := newRig(t)
	r.target(rigBits)
	before := r.count(wire.PRSDataRequest)
	r.tune()
	r.step(Event{Kind: EvTick})
	if r.count(wire.PRSDataRequest) != before {
		t.Errorf("%d requests are under way, %d were before", r.count(wire.PRSDataRequest), before)
	}
}

// A request that the source refuses is not repeated before the next tick.
func TestAutomaticWaitsAfterRefusal(t *testing.T) {
	r := newRig(t)
	r.target(1)
	r.control(wire.Packet{Code: wire.PRSCancel, Size: 4096})
	if n := r.count(wire.PRSDataRequest); n != 1 {
		t.Fatalf("%d requests at once", n)
	}
	r.ticks()
	if r.count(wire.PRSDataRequest) != 2 {
		t.Errorf("%d requests after the tick", r.count(wire.PRSDataRequest))
	}
}

// An automatic source gives way with the first request of an application, and has c-min-rate meanwhile.
func TestAutomaticGivesWay(t *testing.T) {
	r := busySource(t, 400)
	if n := r.count(wire.PRSDataReply); n != 0 {
		t.Fatalf("%d replies beside an application of which nothing is known", n)
	}
	r.p().conf.CMinRate = 20 << 10
	r.request(OpWrite, 2, rigSectors-16, 4096) // It is never acknowledged.
	r.ticks()
	if n := r.count(wire.PRSDataReply); n != 160 {
		t.Errorf("%d replies of 128 KiB in a second at 20 MiB/s", n)
	}
}
