package replication

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// twin is one of several cores that are joined by a minimal shell. The shell carries out each effect by the next round,
// without copying or allocating.
type twin struct {
	c       *Core
	peer    *twin // The core at the other end of the first connection.
	third   *twin // The core at the other end of the second connection, or nil in a pair.
	events  []Event
	packets []wire.Packet // the events' packets, in the same order
	doing   []Event
	with    []wire.Packet
	done    int // requests answered
	free    []uint16
	pulled  int
	now     int64
}

const twinBits = 1 << 18 // 1 GiB

func newTwins(tb testing.TB, net NetConf, cache bool) (a, b *twin) {
	twins := [2]*twin{{}, {}}
	for i, t := range twins {
		t.peer = twins[1-i]
		t.events, t.doing = make([]Event, 0, 4096), make([]Event, 0, 4096)
		t.packets, t.with = make([]wire.Packet, 0, 4096), make([]wire.Packet, 0, 4096)
		t.c = New(Config{Name: "r0", NodeID: uint8(i), Seed: uint64(i + 1), Depth: 128, Report: true})
		t.command(Command{Kind: CmdNewVolume})
		t.command(Command{Kind: CmdNewPeer, Peer: uint8(1 - i), Net: &net})
		t.attach(tb, cache, 1-i)
		t.command(Command{Kind: CmdConnect, Peer: uint8(1 - i)})
	}
	for i, t := range twins {
		t.add(Event{Kind: EvConnUp, Version: 101, Features: wire.Features84, Resolve: i == 0}, wire.Packet{})
	}
	run(twins[0], twins[1])
	twins[0].command(Command{Kind: CmdPrimary, ID: 1})
	run(twins[0], twins[1])
	p := twins[0].c.vols[0].peers[0]
	if p.repl != state.Established || p.disk != state.UpToDate || !twins[0].c.Primary() {
		tb.Fatalf("not connected: %v %v", p.repl, p.disk)
	}
	return twins[0], twins[1]
}

func (t *twin) attach(tb testing.TB, cache bool, peers ...int) {
	shape := md.DefaultShape(md.Internal, twinBits*unit.BlockSize+1<<20, uint32(len(peers)))
	sb, err := md.New(md.V09, shape)
	if err != nil {
		tb.Fatal(err)
	}
	l, err := shape.Layout()
	if err != nil {
		tb.Fatal(err)
	}
	sb.CurrentUUID, sb.EffectiveSize = rigUUID, twinBits*unit.SectorsPerBit
	sb.Flags |= md.Consistent | md.WasUpToDate
	for slot, peer := range peers {
		sb.Peers[peer].BitmapIndex = int32(slot)
	}
	conf := DefaultDiskConf()
	t.command(Command{Kind: CmdAttach, Attach: &Attach{Super: sb, Layout: l, Bitmap: bitmap.New(twinBits, len(peers), nil), Conf: conf,
		Limits: QueueLimits{LogicalBlock: 512, MaxBIO: 1 << 20, VolatileCache: cache}, Pages: make([]byte, MetaPages*pageSize),
		MaxSize: twinBits * unit.SectorsPerBit}})
}

func (t *twin) command(cmd Command) { t.add(Event{Kind: EvCommand, Cmd: &cmd}, wire.Packet{}) }

func (t *twin) add(ev Event, p wire.Packet) {
	ev.Now = max(t.now, 1e9)
	t.events = append(t.events, ev)
	t.packets = append(t.packets, p)
}

// round delivers the pending events to a core and carries out its effects. It returns false if there were none.
func (t *twin) round() bool {
	if len(t.events) == 0 {
		return false
	}
	t.doing, t.events = t.events, t.doing[:0]
	t.with, t.packets = t.packets, t.with[:0]
	for i := range t.doing {
		ev := &t.doing[i]
		if ev.Kind == EvPacket {
			ev.Packet = &t.with[i]
		}
		t.c.Step(ev)
	}
	fx := t.c.Ready()
	for i := range fx.Meta {
		t.add(Event{Kind: EvMetaDone, ID: fx.Meta[i].ID}, wire.Packet{})
	}
	for i := range fx.Disk {
		ev := Event{Kind: EvDiskDone, ID: fx.Disk[i].ID}
		if fx.Disk[i].Buf.Kind == BufAlloc {
			ev.Buf = 1
		}
		if fx.Disk[i].DigestAlg != "" {
			ev.Digest = benchDigest
		}
		t.add(ev, wire.Packet{})
	}
	for i := range fx.Send {
		o := &fx.Send[i]
		ev := Event{Kind: EvPacket, Stream: o.Stream}
		if o.Packet.DataLen > 0 {
			ev.Buf = 1
		}
		to := [...]*twin{t.peer, t.third}[o.Conn]
		if to.third == t {
			ev.Conn = 1
		}
		to.add(ev, o.Packet)
		if o.ID != 0 {
			t.add(Event{Kind: EvSent, Conn: o.Conn, ID: o.ID}, wire.Packet{})
		}
	}
	for _, x := range fx.Votes {
		t.command(Command{Kind: CmdVoteStored, Of: x.Of})
	}
	for i := range fx.Handler {
		if fx.Handler[i].ID != 0 {
			t.add(Event{Kind: EvHandlerDone, ID: fx.Handler[i].ID}, wire.Packet{})
		}
	}
	t.done += len(fx.Complete)
	for i := range fx.Complete {
		t.free = append(t.free, fx.Complete[i].Tag)
	}
	return true
}

func run(a, b *twin) {
	for a.round() || b.round() || a.third != nil && a.third.round() {
	}
}

// load keeps depth requests in flight until n have been answered.
func (t *twin) load(n, depth int, op Op, spread uint64) {
	t.free = t.free[:0]
	for i := range depth {
		t.free = append(t.free, uint16(i))
	}
	for t.done = 0; t.done < n; {
		for len(t.free) > 0 {
			tag := t.free[len(t.free)-1]
			t.free = t.free[:len(t.free)-1]
			t.pulled++
			s := unit.Sector(uint64(t.pulled) * 0x9e3779b97f4a7c15 >> 20 % spread * 8)
			t.add(Event{Kind: EvRequest, Tag: tag, Op: op, Sector: s, Bytes: 4096}, wire.Packet{})
		}
		t.round()
		t.peer.round()
		if t.third != nil {
			t.third.round()
		}
	}
	run(t, t.peer)
	for _, later := range []int64{epochLifetime, barrierDelay} { // the last epoch ends, and is reported
		t.now = max(t.now, 1e9) + later
		t.peer.now = t.now
		if t.third != nil {
			t.third.now = t.now
		}
		t.add(Event{Kind: EvTick}, wire.Packet{})
		run(t, t.peer)
	}
}

// A replicated write allocates nothing on either node, once the pools are warm.
func TestWriteAllocatesNothing(t *testing.T) {
	for _, proto := range []Protocol{ProtocolA, ProtocolB, ProtocolC} {
		net := DefaultNetConf()
		net.Protocol = proto
		for _, cache := range []bool{false, true} {
			a, b := newTwins(t, net, cache)
			a.load(20000, 32, OpWrite, 4096)
			if n := testing.AllocsPerRun(10, func() { a.load(1000, 32, OpWrite, 4096) }); n >= 1 {
				t.Errorf("protocol %d, cache %v: %v allocations for 1000 writes", proto, cache, n)
			}
			for _, x := range []*twin{a, b} {
				if err := x.c.CheckIdle(); err != nil {
					t.Errorf("protocol %d, cache %v: %v", proto, cache, err)
				}
			}
		}
	}
}

// Writes all over the device cost activity-log transactions, and no allocation
// either.
func TestColdWriteAllocatesNothing(t *testing.T) {
	a, _ := newTwins(t, DefaultNetConf(), true)
	a.c.vols[0].store.ReplaceLog(a.c.vols[0].logExtents())
	a.load(20000, 32, OpWrite, twinBits)
	if n := testing.AllocsPerRun(10, func() { a.load(1000, 32, OpWrite, twinBits) }); n >= 1 {
		t.Errorf("%v allocations for 1000 writes", n)
	}
}

func BenchmarkWrite(b *testing.B) {
	for _, proto := range []Protocol{ProtocolA, ProtocolC} {
		for _, depth := range []int{1, 8, 32, 128} {
			for _, cache := range []bool{false, true} {
				b.Run(fmt.Sprintf("proto=%d/depth=%d/cache=%v", proto, depth, cache), func(b *testing.B) {
					net := DefaultNetConf()
					net.Protocol = proto
					t, _ := newTwins(b, net, cache)
					t.load(10000, depth, OpWrite, 65536)
					b.ReportAllocs()
					b.ResetTimer()
					t.load(b.N, depth, OpWrite, 65536)
				})
			}
		}
	}
}

func BenchmarkRead(b *testing.B) {
	t, _ := newTwins(b, DefaultNetConf(), true)
	t.load(10000, 32, OpRead, 65536)
	b.ReportAllocs()
	b.ResetTimer()
	t.load(b.N, 32, OpRead, 65536)
}

// benchDigest is the digest that every read returns.
var benchDigest = []byte{1, 2, 3, 4}
