package replication

import (
	"encoding/binary"
	"testing"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/transport/wire/wiretest"
)

// These tests replay a captured session of two 8.4.11 kernels, a and b, from the first connect to the end of the first
// resync. A core takes the place of one kernel. It gets the packets that the other one sent, and has to send what the
// replaced kernel did.
func TestCapture_InTheKernelsPlace(t *testing.T) {
	for _, self := range []byte{'a', 'b'} {
		t.Run(string(self), func(t *testing.T) {
			r := newReplay(t, self)
			for _, k := range readSession(t) {
				if k.at > replayEnd {
					break
				}
				r.packetOf(k)
			}
			r.end()
		})
	}
}

const (
	replayEnd     = 9.9e9 // ns: online verify comes next
	replaySectors = 32688
)

// captured is one packet of the session.
type captured struct {
	at     int64 // ns since the first
	from   byte  // a or b
	stream wire.Stream
	wire.Packet
}

// readSession returns the packets of the session in their order.
func readSession(t *testing.T) (list []captured) {
	t.Helper()
	segments, err := wiretest.Segments("../testdata/wire/drbd84.pcap.b64")
	if err != nil {
		t.Fatal(err)
	}
	flows := map[wiretest.Flow]*sessionFlow{}
	for i := range segments {
		g := &segments[i]
		s := flows[g.Flow]
		if s == nil {
			s = &sessionFlow{from: 'a', stream: wire.Data}
			if g.From == 7002 || g.To == 7001 {
				s.from = 'b'
			}
			flows[g.Flow] = s
		}
		for _, k := range s.add(t, g, flows[g.Reverse()]) {
			k.at = g.At
			list = append(list, k)
		}
	}
	return list
}

// sessionFlow is one direction of a TCP connection.
type sessionFlow struct {
	from   byte
	stream wire.Stream
	known  bool // the stream
	level  wire.Level
	next   uint32 // sequence number
	rest   []byte
}

// add takes a segment and returns the packets that it completes.
func (s *sessionFlow) add(t *testing.T, g *wiretest.Segment, other *sessionFlow) (list []captured) {
	t.Helper()
	if g.Syn {
		s.next = g.Seq + 1
		return nil
	}
	if skip := int(int32(s.next - g.Seq)); len(g.Data) == 0 || skip >= len(g.Data) {
		return nil // sent before
	} else if skip < 0 {
		t.Fatal("segments are out of order")
	} else {
		s.rest, s.next = append(s.rest, g.Data[skip:]...), g.Seq+uint32(len(g.Data))
	}
	for {
		k, ok := s.decode(t, other)
		if !ok {
			return list
		}
		list = append(list, k)
	}
}

func (s *sessionFlow) decode(t *testing.T, other *sessionFlow) (k captured, ok bool) {
	t.Helper()
	if !s.known && other != nil && other.known {
		s.stream, s.known = other.stream, true
	}
	if !s.known && len(s.rest) >= 8 { // of the side that connected
		s.known = true
		if wire.Code(binary.BigEndian.Uint16(s.rest[4:])) == wire.PInitialMeta {
			s.stream = wire.Control
		}
	}
	if s.stream == wire.Control && len(s.rest) >= 4 && s.known && s.level == (wire.Level{}) && binary.BigEndian.Uint32(s.rest) != 0x83740267 {
		s.level = wire.Level{Version: 101, Features: wire.Features84}
	}
	if len(s.rest) < 8 || len(s.rest) < s.level.HeaderLen() {
		return k, false
	}
	h, err := wire.DecodeHeader(s.rest, s.level, s.stream)
	if err != nil {
		t.Fatal(err)
	}
	size := int(h.Len) + int(h.Length)
	if len(s.rest) < size {
		return k, false
	}
	fixed, err := s.level.FixedLen(h)
	if err != nil {
		t.Fatal(err)
	}
	k = captured{from: s.from}
	if err := wire.Decode(h, s.rest[h.Len:int(h.Len)+fixed], s.level, &k.Packet); err != nil {
		t.Fatal(err)
	}
	if k.Code == wire.PConnectionFeatures {
		s.level = wire.Level{Version: k.Features.ProtocolMax, Features: k.Features.Flags}
	}
	k.stream = s.stream
	s.rest = s.rest[size:]
	return k, true
}

// replay is a core in the place of a kernel.
type replay struct {
	*rig
	self  byte
	links int
	up    bool
	want  []captured        // what the kernel sent, as far as it is compared
	seen  int               // of rig.sent
	ids   map[uint64]uint64 // generations of the session, and ours, without bit 0
	tag   uint16
}

func newReplay(t *testing.T, self byte) *replay {
	r := &replay{rig: newRig(t), self: self, ids: map[uint64]uint64{}}
	r.net.VerifyAlg, r.net.CsumsAlg = "crc32c", "crc32c"
	r.disk.ALExtents = 67
	r.start(ResOpts{})
	shape := md.DefaultShape(md.Internal, replaySectors*512+1<<20, 1)
	sb, err := md.New(md.V08, shape)
	if err != nil {
		t.Fatal(err)
	}
	l, err := shape.Layout()
	if err != nil {
		t.Fatal(err)
	}
	sb.EffectiveSize = replaySectors
	bm := bitmap.New(replaySectors/8, 1, nil)
	bm.SetAll(0)
	r.command(Command{Kind: CmdAttach, Attach: &Attach{Super: sb, Layout: l, Bitmap: bm, Conf: r.disk,
		Limits: QueueLimits{LogicalBlock: 512, PhysicalBlock: 4096, IOMin: 4096, MaxBIO: 130560, Discard: true, VolatileCache: true},
		Pages:  make([]byte, MetaPages*pageSize), MaxSize: replaySectors}})
	r.command(Command{Kind: CmdConnect, Peer: rigPeer})
	return r
}

// packetOf plays the next packet of the session.
func (r *replay) packetOf(k captured) {
	r.until(k.at+1e9, func() bool { return false })
	switch k.Code {
	case wire.PInitialData:
		r.newLink()
	case wire.PConnectionFeatures:
		if !r.up {
			r.up = true
			r.step(Event{Kind: EvConnUp, Version: k.Features.ProtocolMax, Features: k.Features.Flags, Resolve: r.self == "ba"[r.links-1]})
		}
	case wire.PInitialMeta, wire.PAuthChallenge, wire.PAuthResponse:
	default:
		if k.from == r.self {
			r.sends(k)
		} else {
			r.receives(k)
		}
	}
	r.collect()
}

// newLink starts a new pair of streams. The session has a second pair, after the Primary a has disconnected and written
// 128 KiB.
func (r *replay) newLink() {
	r.links++
	switch {
	case r.links == 1:
		return
	case r.self == 'a':
		r.write(OpWrite, 8192, 128<<10)
		r.command(Command{Kind: CmdConnect, Peer: rigPeer})
	case r.n().running:
		r.step(Event{Kind: EvConnDown, Down: DownEOF, Why: "the peer closed"})
	}
	r.up = false
}

func (r *replay) write(op Op, sector unit.Sector, bytes uint32) {
	r.tag++
	r.request(op, r.tag, sector, bytes)
}

// ours recognises the packets in which our resync target differs from the kernel's: it asks for data instead of
// comparing digests, and in other pieces.
func ours(c wire.Code) bool {
	switch c {
	case wire.PCSumRSRequest, wire.PRSDataRequest, wire.PRSDataReply, wire.PRSIsInSync, wire.PRSWriteAck:
		return true
	}
	return false
}

// hint recognises the packets that are not compared.
func hint(c wire.Code) bool {
	return c == wire.PUnplugRemote || c == wire.PPing || c == wire.PPingAck
}

// sends checks that the core sends a packet that the replaced kernel sent.
func (r *replay) sends(k captured) {
	if hint(k.Code) || r.self == 'b' && ours(k.Code) {
		return
	}
	switch {
	case r.self == 'b':
	case k.Code == wire.PUUIDs && r.links == 1 && r.n().session.HasEnded():
		return // the generation of a Primary that is left alone: the peer, about to close, ignores it
	case k.Code == wire.PUUIDs && k.UUIDs.Flags&8 != 0:
		r.command(Command{Kind: CmdNewCurrentUUID, ClearBitmap: true})
	case k.Code == wire.PStateChgReq:
		r.command(Command{Kind: CmdPrimary})
	case k.Code == wire.PConnStChgReq:
		r.command(Command{Kind: CmdDisconnect, Peer: rigPeer})
	case k.Code == wire.PData:
		r.write(OpWrite, k.Sector, k.DataLen)
	case k.Code == wire.PTrim:
		r.write(OpDiscard, k.Sector, k.Size)
	}
	r.want = append(r.want, k)
	n := r.wanted(k.stream)
	r.until(r.now+2e9, func() bool { return len(r.on(k.stream)) >= n })
	sent := r.on(k.stream)
	if len(sent) < n {
		r.t.Fatalf("at %.3f s the kernel sent %v on the %v stream, we don't\nconnection %v, %v, disk %v, peer's %v", float64(k.at)/1e9, k.Code, k.stream,
			r.n().state, r.p().repl, r.d().disk, r.p().disk)
	}
	r.same(&k, sent[n-1])
}

// on returns what we sent on a stream, as far as it is compared.
func (r *replay) on(s wire.Stream) (list []*wire.Packet) {
	r.collect()
	for i := range r.sent {
		if o := &r.sent[i]; o.Stream == s && !hint(o.Packet.Code) && (r.self == 'a' || !ours(o.Packet.Code)) {
			list = append(list, &o.Packet)
		}
	}
	return list
}

func (r *replay) wanted(s wire.Stream) (n int) {
	for i := range r.want {
		if r.want[i].stream == s {
			n++
		}
	}
	return n
}

// receives gives the core a packet of the other kernel.
func (r *replay) receives(k captured) {
	if k.Code == wire.PPingAck || r.self == 'b' && ours(k.Code) {
		return // answered by the rig, and by collect
	}
	p := k.Packet
	if r.self == 'a' {
		r.translate(&p)
	}
	before := len(r.on(wire.Data))
	r.packet(k.stream, p)
	if p.UUIDs != nil && p.UUIDs.Flags&8 != 0 {
		// The kernel does not report that its disk is UpToDate now, but we do.
		for _, o := range r.on(wire.Data)[before:] {
			if o.Code == wire.PState {
				r.want = append(r.want, captured{at: k.at, from: r.self, stream: wire.Data, Packet: *o})
			}
		}
	}
	if r.n().session.HasEnded() && r.up && p.Code != wire.PConnStChgReq && p.Code != wire.PConnStChgReply && p.Code != wire.PUUIDs {
		r.t.Fatalf("at %.3f s the kernel's %v ended the connection", float64(k.at)/1e9, p.Code)
	}
}

// translate puts our generations and block ids in the place of the session's.
func (r *replay) translate(p *wire.Packet) {
	if p.UUIDs != nil {
		u := *p.UUIDs
		for _, v := range []*uint64{&u.Current, &u.Bitmap, &u.History[0], &u.History[1]} {
			if id, ok := r.ids[*v&^1]; ok {
				*v = id | *v&1
			}
		}
		p.UUIDs = &u
	}
	if p.Code == wire.PWriteAck {
		for i := range r.sent {
			if o := &r.sent[i].Packet; (o.Code == wire.PData || o.Code == wire.PTrim) && o.Sector == p.Sector {
				p.BlockID = o.BlockID
			}
		}
	}
}

// collect answers a target's requests, as a source would that has all data.
func (r *replay) collect() {
	for ; r.seen < len(r.sent); r.seen++ {
		if k := r.sent[r.seen].Packet; k.Code == wire.PRSDataRequest && r.self == 'b' {
			r.data(wire.Packet{Code: wire.PRSDataReply, Sector: k.Sector, BlockID: k.BlockID, DataLen: k.Size})
		}
	}
}

// until lets time pass until a time or a condition.
func (r *replay) until(at int64, done func() bool) {
	for !done() {
		next := r.c.NextTimer()
		if next == 0 || next > at {
			break
		}
		r.now = max(r.now, next)
		r.step(Event{Kind: EvTick})
		r.collect()
	}
	if !done() {
		r.now = max(r.now, at)
	}
}

// end checks that nothing else was sent, and that the final states are right.
func (r *replay) end() {
	for _, s := range []wire.Stream{wire.Data, wire.Control} {
		if sent, want := r.on(s), r.wanted(s); len(sent) != want {
			r.t.Errorf("%d packets on the %v stream, the kernel sent %d", len(sent), s, want)
		}
	}
	if len(r.want) < 15 || r.p().repl != state.Established || r.d().disk != state.UpToDate || r.p().disk != state.UpToDate || r.p().weight() != 0 {
		r.t.Errorf("after %d packets: %v, disk %v, peer's %v, %d bits dirty", len(r.want), r.p().repl, r.d().disk, r.p().disk, r.p().weight())
	}
}

// same compares a packet of the kernel with ours.
func (r *replay) same(k *captured, p *wire.Packet) {
	r.t.Helper()
	if k.Code != p.Code {
		r.t.Fatalf("at %.3f s the kernel sent %v, we %v", float64(k.at)/1e9, k.Code, p.Code)
	}
	bad := false
	switch k.Code {
	case wire.PState:
		bad = k.State != p.State
	case wire.PUUIDs:
		u, v := k.UUIDs, p.UUIDs
		bad = u.DirtyBits != v.DirtyBits || u.Flags != v.Flags&^4 || // ours says of any disk that it is Inconsistent, theirs of a Negotiating one
			!r.sameID(u.Current, v.Current) || !r.sameID(u.Bitmap, v.Bitmap) ||
			!r.sameID(u.History[0], v.History[0]) || !r.sameID(u.History[1], v.History[1])
	case wire.PSizes:
		bad = k.Sizes.DSize != p.Sizes.DSize || k.Sizes.USize != p.Sizes.USize || k.Sizes.CSize != p.Sizes.CSize ||
			k.Sizes.MaxBioSize != p.Sizes.MaxBioSize || k.Sizes.Limits != p.Sizes.Limits
	case wire.PBarrier:
		bad = k.Barrier != p.Barrier
	case wire.PBarrierAck:
		bad = k.Barrier != p.Barrier || k.SetSize != p.SetSize
	case wire.PSyncUUID:
		const off = 1 << 48
		bad = !r.sameID(k.UUID-off, p.UUID-off)
	default:
		bad = k.Sector != p.Sector || k.Size != p.Size || k.DataLen != p.DataLen || k.Seq != p.Seq || k.Flags != p.Flags|k.Flags&wire.DPRWSync || // of the request that the kernel got
			k.Mask != p.Mask || k.Value != p.Value || k.RetCode != p.RetCode || string(k.Bytes) != string(p.Bytes)
	}
	if bad {
		r.t.Errorf("at %.3f s the kernel sent\n%+v %+v %+v, we\n%+v %+v %+v", float64(k.at)/1e9, *k, k.UUIDs, k.Sizes, *p, p.UUIDs, p.Sizes)
	}
}

// sameID reports whether two UUIDs name the same generation, each in its own session. b gets the kernel's UUIDs, and a
// draws its own.
func (r *replay) sameID(theirs, mine uint64) bool {
	if theirs <= 4 || r.self == 'b' {
		return theirs == mine
	}
	id, ok := r.ids[theirs&^1]
	if !ok {
		r.ids[theirs&^1], id = mine&^1, mine&^1
	}
	return id == mine&^1 && theirs&1 == mine&1
}
