package wire

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/unit"
)

// drawLevel draws a level at which a packet with row r may be received.
func drawLevel(t *rapid.T, r *Row) Level {
	most := uint32(124)
	if r.Until != 0 {
		most = r.Until
	}
	if r == &initialMeta || r == &initialData || r == &features {
		most = 99 // their header is an old one
	}
	versions := []uint32{}
	for _, v := range []uint32{0, 86, 87, 88, 89, 94, 95, 99, 100, 101, 110, 117, 118, 122, 124} {
		if v >= r.Since && v <= most {
			versions = append(versions, v)
		}
	}
	return Level{
		Version:   rapid.SampledFrom(versions).Draw(t, "version"),
		Features:  rapid.Uint32Range(0, 0x3ff).Draw(t, "features"),
		DigestLen: rapid.SampledFrom([]int{0, 4, 20, 64}).Draw(t, "digest length"),
	}
}

var (
	any32 = rapid.Uint32()
	any64 = rapid.Uint64()
	name  = rapid.StringMatching(`[a-z0-9()-]{0,63}`)
)

func drawBytes(t *rapid.T, least, most int) []byte {
	b := rapid.SliceOfN(rapid.Byte(), least, most).Draw(t, "bytes")
	return tail(b)
}

func drawSize(t *rapid.T, least, most uint32) uint32 {
	return 512 * rapid.Uint32Range(least/512, most/512).Draw(t, "sectors")
}

// drawPacket draws a packet of the given code: exactly the fields that its
// layout carries.
func drawPacket(t *rapid.T, c Code, l Level) Packet {
	r := rowOf(c)
	p := Packet{Code: c, Volume: VolumeNone}
	if r.Scope == ScopeVolume || r.Scope == ScopeEither || r.Scope == ScopeUnplug && l.Version < 110 {
		p.Volume = 0
		if l.Version >= 100 {
			p.Volume = rapid.Uint16().Draw(t, "volume")
		}
	}
	drawBlock(t, &p, r.Layout, l)
	drawCluster(t, &p, r.Layout)
	drawParam(t, &p, r.Layout, l)
	return p
}

func drawBlock(t *rapid.T, p *Packet, y Layout, l Level) {
	switch y {
	case layoutData, layoutTrim, layoutBlockAck, layoutBlockReq, layoutBlockReqSum, layoutRSReq, layoutRSReqSum, layoutOVResult:
		p.Sector, p.BlockID = unit.Sector(any64.Draw(t, "sector")), any64.Draw(t, "block id")
	}
	switch y {
	case layoutData:
		p.Seq, p.Flags = any32.Draw(t, "seq"), any32.Draw(t, "flags")
		p.Digest, p.DataLen = drawBytes(t, l.DigestLen, l.DigestLen), drawSize(t, 0, l.MaxRequest())
	case layoutTrim:
		p.Seq, p.Flags, p.Size = any32.Draw(t, "seq"), any32.Draw(t, "flags"), drawSize(t, 0, MaxTrimSize)
	case layoutBlockAck:
		p.Seq, p.Size = any32.Draw(t, "seq"), any32.Draw(t, "size")
	case layoutOVResult:
		p.Seq, p.Size, p.Result = any32.Draw(t, "seq"), any32.Draw(t, "size"), any32.Draw(t, "result")
	case layoutBlockReq:
		p.Size = drawSize(t, 512, MaxBioSize)
	case layoutBlockReqSum:
		p.Size, p.Digest = drawSize(t, 512, MaxBioSize), drawBytes(t, 1, MaxDigest)
	case layoutRSReq, layoutRSReqSum:
		p.Size, p.NodeID, p.Dagtag = drawSize(t, 512, MaxBioSize), any32.Draw(t, "node"), any64.Draw(t, "dagtag")
		if y == layoutRSReqSum {
			p.Digest = drawBytes(t, 1, MaxDigest)
		}
	case layoutBlockDesc:
		p.Sector, p.Size = unit.Sector(any64.Draw(t, "sector")), any32.Draw(t, "size")
	case layoutFound:
		p.Sector, p.Size, p.Flags = unit.Sector(any64.Draw(t, "sector")), any32.Draw(t, "size"), any32.Draw(t, "nodes")
	case layoutBarrier:
		p.Barrier = any32.Draw(t, "barrier")
	case layoutBarrierAck:
		p.Barrier, p.SetSize = any32.Draw(t, "barrier"), any32.Draw(t, "set size")
	case layoutStable:
		p.BlockID, p.Youngest, p.SetSize = any64.Draw(t, "oldest"), any64.Draw(t, "youngest"), any32.Draw(t, "set size")
	}
}

func drawCluster(t *rapid.T, p *Packet, y Layout) {
	switch y {
	case layoutState:
		p.State = StateWord(any32.Draw(t, "state"))
	case layoutChange:
		p.Mask, p.Value = StateWord(any32.Draw(t, "mask")), StateWord(any32.Draw(t, "value"))
	case layoutRetCode:
		p.RetCode = rapid.Int32().Draw(t, "code")
	case layoutUUID:
		p.UUID = any64.Draw(t, "uuid")
	case layoutCurrentUUID:
		p.UUID, p.Nodes = any64.Draw(t, "uuid"), any64.Draw(t, "nodes")
	case layoutDelayProbe:
		p.Seq, p.Size = any32.Draw(t, "seq"), any32.Draw(t, "usec")
	case layoutDagtag:
		p.Dagtag = any64.Draw(t, "dagtag")
	case layoutPeerDagtag:
		p.Dagtag, p.NodeID = any64.Draw(t, "dagtag"), any32.Draw(t, "node")
	case layoutPeerAck:
		p.Nodes, p.Dagtag = any64.Draw(t, "nodes"), any64.Draw(t, "dagtag")
	case layoutPeerBlock:
		p.Sector, p.Nodes, p.Size = unit.Sector(any64.Draw(t, "sector")), any64.Draw(t, "nodes"), any32.Draw(t, "size")
	case layoutFlush:
		p.FlushSeq = any64.Draw(t, "flush")
	case layoutFlushNode:
		p.FlushSeq, p.NodeID = any64.Draw(t, "flush"), any32.Draw(t, "node")
	case layoutEnable:
		p.Enable = rapid.Bool().Draw(t, "enable")
	}
}

func drawParam(t *rapid.T, p *Packet, y Layout, l Level) {
	switch y {
	case layoutChallenge:
		p.Bytes = drawBytes(t, 64, 64)
	case layoutResponse:
		p.Bytes = drawBytes(t, 1, MaxDigest)
	case layoutBitmap:
		n := 8 * rapid.IntRange(0, l.BitmapChunk()/8).Draw(t, "words")
		p.Bytes = tail(bytes.Repeat([]byte{rapid.Byte().Draw(t, "byte")}, n))
	case layoutRLE:
		p.Bytes = drawBytes(t, 2, 100)
		p.Bytes[0] = p.Bytes[0]&^rleCodeMask | rleVLIBits
	case layoutFeatures:
		p.Features = &Features{any32.Draw(t, "min"), any32.Draw(t, "max"), any32.Draw(t, "flags"), any32.Draw(t, "sender"), any32.Draw(t, "receiver"), rapid.Uint64().Draw(t, "mark")}
	case layoutProtocol:
		p.Protocol = drawProtocol(t, l)
	case layoutSyncParam:
		p.SyncParam = drawSyncParam(t, l)
	case layoutSizes:
		p.Sizes = drawSizes(t, l)
	case layoutUUIDs:
		p.UUIDs = &UUIDs{any64.Draw(t, "current"), any64.Draw(t, "bitmap"), [2]uint64{any64.Draw(t, "newest"), any64.Draw(t, "oldest")}, any64.Draw(t, "bits"), any64.Draw(t, "flags")}
	case layoutUUIDs110:
		p.UUIDs110 = drawUUIDs110(t)
	case layoutTwoPC:
		p.TwoPC = drawTwoPC(t, l)
	case layoutTwoPCReply:
		p.Vote = &TwoPCReply{any32.Draw(t, "tid"), any32.Draw(t, "initiator"), any64.Draw(t, "reachable"), any64.Draw(t, "primary"), any64.Draw(t, "weak")}
	}
}

func drawProtocol(t *rapid.T, l Level) *Protocol {
	q := &Protocol{Protocol: any32.Draw(t, "protocol"), AfterSB0P: any32.Draw(t, "0p"), AfterSB1P: any32.Draw(t, "1p"),
		AfterSB2P: any32.Draw(t, "2p"), ConnFlags: any32.Draw(t, "flags"), TwoPrimaries: any32.Draw(t, "two")}
	if l.Version >= 87 {
		q.IntegrityAlg = name.Draw(t, "integrity")
	}
	return q
}

func drawSyncParam(t *rapid.T, l Level) *SyncParam {
	q := &SyncParam{ResyncRate: any32.Draw(t, "rate")}
	if l.Version >= 88 {
		q.VerifyAlg = name.Draw(t, "verify")
	}
	if l.Version >= 89 {
		q.CSumsAlg = name.Draw(t, "csums")
	}
	if l.Version >= 95 {
		q.CPlanAhead, q.CDelayTarget = any32.Draw(t, "plan"), any32.Draw(t, "delay")
		q.CFillTarget, q.CMaxRate = any32.Draw(t, "fill"), any32.Draw(t, "max")
	}
	return q
}

func drawSizes(t *rapid.T, l Level) *Sizes {
	q := &Sizes{DSize: unit.Sector(any64.Draw(t, "d_size")), USize: unit.Sector(any64.Draw(t, "u_size")),
		CSize: unit.Sector(any64.Draw(t, "c_size")), MaxBioSize: any32.Draw(t, "max_bio"),
		QueueOrder: rapid.Uint16().Draw(t, "order"), DDSFlags: rapid.Uint16().Draw(t, "dds")}
	if l.Has(FFWSame) {
		q.Limits = QueueLimits{any32.Draw(t, "physical"), any32.Draw(t, "logical"), any32.Draw(t, "alignment"), any32.Draw(t, "min"), any32.Draw(t, "opt"),
			rapid.Byte().Draw(t, "discard"), rapid.Byte().Draw(t, "zeroes"), rapid.Byte().Draw(t, "same"), rapid.Byte().Draw(t, "shift")}
	}
	return q
}

func drawUUIDs110(t *rapid.T) *UUIDs110 {
	q := &UUIDs110{Current: any64.Draw(t, "current"), DirtyBits: any64.Draw(t, "bits"), Flags: any64.Draw(t, "flags"),
		NodeMask: any64.Draw(t, "nodes"), BitmapMask: uint64(any32.Draw(t, "mask")), HistoryLen: rapid.IntRange(0, 32).Draw(t, "history")}
	for n := range q.Bitmap {
		q.Bitmap[n] = UUIDUnknown
		if q.BitmapMask>>n&1 != 0 {
			q.Bitmap[n] = any64.Draw(t, "slot")
		}
	}
	for i := range q.HistoryLen {
		q.History[i] = any64.Draw(t, "old")
	}
	return q
}

func drawTwoPC(t *rapid.T, l Level) *TwoPC {
	q := &TwoPC{TID: any32.Draw(t, "tid"), NodesToReach: any64.Draw(t, "reach"),
		Initiator: int32(rapid.Int8().Draw(t, "initiator")), Target: int32(rapid.Int8().Draw(t, "target"))}
	q.Body[0], q.Body[1] = any64.Draw(t, "body 0"), any64.Draw(t, "body 1")
	if l.Has(FF2PCV2) {
		q.Flags = any32.Draw(t, "flags")
	}
	return q
}

// TestRoundTrip encodes and decodes every packet at any level that has it.
func TestRoundTrip(t *testing.T) {
	for _, c := range Table() {
		if rowOf(c).Handled() {
			t.Run(c.String(), func(t *testing.T) {
				rapid.Check(t, func(t *rapid.T) { checkRoundTrip(t, c) })
			})
		}
	}
}

func checkRoundTrip(t *rapid.T, c Code) {
	l := drawLevel(t, rowOf(c))
	want := drawPacket(t, c, l)
	b := want.Append([]byte("before"), l)[len("before"):]
	got := decodeBack(t, b, l, streamOf(c))
	if !cmp.Equal(got, want) {
		t.Fatalf("%v at %+v: %s", c, l, cmp.Diff(want, got))
	}
	if again := got.Append(nil, l); !bytes.Equal(again, b) {
		t.Fatalf("%v at %+v: encodes to\n%x, then to\n%x", c, l, b, again)
	}
}

func decodeBack(t *rapid.T, b []byte, l Level, s Stream) (p Packet) {
	h, err := DecodeHeader(b, l, s)
	if err != nil {
		t.Fatal(err)
	}
	n, err := l.FixedLen(h)
	if err != nil {
		t.Fatal(err)
	}
	if err := Decode(h, b[h.Len:][:n], l, &p); err != nil {
		t.Fatal(err)
	}
	if want := len(b) + int(p.DataLen); int(h.Len)+int(h.Length) != want {
		t.Fatalf("%v: length %d, %d bytes are there or follow", h.Code, h.Length, want)
	}
	return p
}
