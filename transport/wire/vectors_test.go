package wire

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/urbd/urbd/replication/unit"
)

var (
	level95  = Level{Version: 95}
	level101 = Level{Version: 101, Features: Features84}
	level118 = Level{Version: 118, Features: Features84}
	level124 = Level{Version: 124, Features: 0x3ff}
)

const vectorID = 0xc0ffee0102030405

// constructed are the packets of testdata/wire/constructed.txt as values.
var constructed = []struct {
	name  string
	level Level
	p     Packet
	data  int // bulk data in the file
}{
	{"V1", Level{}, Packet{Code: PInitialData, Volume: VolumeNone}, 0},
	{"V2", Level{}, Packet{Code: PInitialMeta, Volume: VolumeNone}, 0},
	{"V3", Level{}, Packet{Code: PConnectionFeatures, Volume: VolumeNone,
		Features: &Features{ProtocolMin: 86, ProtocolMax: 101, Flags: Features84}}, 0},
	{"V4", Level{}, Packet{Code: PConnectionFeatures, Volume: VolumeNone,
		Features: &Features{ProtocolMin: 86, ProtocolMax: 124, Flags: 0x3ff, Receiver: 1}}, 0},
	{"V5a", level101, Packet{Code: PAuthChallenge, Volume: VolumeNone, Bytes: counting(64)}, 0},
	{"V5b", level101, Packet{Code: PAuthResponse, Volume: VolumeNone,
		Bytes: unhex("53af8c521653ab410401745a8e5077b6999e0d1b")}, 0},
	{"V6", level124, Packet{Code: PAuthResponse, Volume: VolumeNone,
		Bytes: unhex("07f86f236a6c6cecb3a7ce2a1ec88944943bfd873d22ef3331d94e93f9480b67")}, 0},
	{"V7", level124, Packet{Code: PProtocol, Volume: VolumeNone,
		Protocol: &Protocol{Protocol: ProtocolC, IntegrityAlg: "crc32c"}}, 0},
	{"V8", level101, Packet{Code: PSyncParam89, SyncParam: &SyncParam{ResyncRate: 250, VerifyAlg: "sha1",
		CPlanAhead: 20, CDelayTarget: 10, CFillTarget: 100, CMaxRate: 102400}}, 0},
	{"V9", level101, Packet{Code: PSizes, Sizes: &Sizes{DSize: 1 << 21, CSize: 1 << 21, MaxBioSize: 1 << 20,
		Limits: QueueLimits{PhysicalBlockSize: 4096, LogicalBlockSize: 512, IOMin: 4096, DiscardEnabled: 1}}}, 0},
	{"V10", level101, Packet{Code: PUUIDs, UUIDs: &UUIDs{Current: 0x8f1d2c3b4a596879,
		History: [2]uint64{0x1122334455667788, 0x99aabbccddeeff00}}}, 0},
	{"V11", level124, Packet{Code: PUUIDs110, UUIDs110: v11()}, 0},
	{"V12", level101, Packet{Code: PState, State: StateWord(0).WithRole(2).WithConn(8).WithDisk(8).WithPDsk(6)}, 0},
	{"V13", level124, Packet{Code: PState, State: StateWord(0).WithRole(1).WithPeer(2).WithConn(10).
		WithDisk(9).WithPDsk(9).WithFlag(StateQuorum, true)}, 0},
	{"V14", Level{Version: 101, Features: Features84, DigestLen: 4}, Packet{Code: PData, Sector: 4096, BlockID: vectorID,
		Seq: 7, Flags: DPRWSync | DPSendWriteAck, Digest: unhex("5aee10ae"), DataLen: 512}, 512},
	{"V15", level101, Packet{Code: PWriteAck, Sector: 4096, BlockID: vectorID, Size: 512, Seq: 3}, 0},
	{"V16", level124, Packet{Code: PBarrier, Volume: VolumeNone, Barrier: 0x01000000}, 0},
	{"V17", level124, Packet{Code: PBarrierAck, Volume: VolumeNone, Barrier: 0x01000000, SetSize: 1}, 0},
	{"V18", level101, Packet{Code: PCompressedBitmap, Bytes: unhex("52dfccfe5912dff3df79f600")}, 0},
	{"V19", level101, Packet{Code: PCompressedBitmap, Bytes: unhex("e23fcfeeefd97900")}, 0},
	{"V20", level101, Packet{Code: PBitmap, Bytes: bytes.Repeat([]byte{0xaa}, 16)}, 16}, // the empty end is behind it
	{"V21", level101, Packet{Code: PTrim, Sector: 2048, BlockID: vectorID, Seq: 8,
		Flags: DPDiscard | DPSendWriteAck, Size: 4 << 20}, 0},
	{"V22a", level101, Packet{Code: PStateChgReq, Mask: StateRole, Value: 1}, 0},
	{"V22b", level101, Packet{Code: PStateChgReply, RetCode: 1}, 0},
	{"V22c", level101, Packet{Code: PStateChgReply, RetCode: -1}, 0},
	{"V23a", level124, Packet{Code: PTwoPCPrepare, Volume: VolumeNone, TwoPC: v23(0xc0000000, 0x1f300000092)}, 0},
	{"V23b", level124, Packet{Code: PTwoPCYes, Volume: VolumeNone, Vote: &TwoPCReply{TID: 0x1a2b3c4d, Reachable: 3}}, 0},
	{"V23c", level124, Packet{Code: PTwoPCCommit, Volume: VolumeNone, TwoPC: v23(0xc0000000, 3)}, 0},
	{"V23d", level118, Packet{Code: PTwoPCPrepare, Volume: VolumeNone, TwoPC: v23(0, 0x1f300000092)}, 0},
	{"V24a", level124, Packet{Code: PDagtag, Volume: VolumeNone, Dagtag: 0x2000}, 0},
	{"V24b", level124, Packet{Code: PPeerAck, Volume: VolumeNone, Nodes: 3, Dagtag: 0x2001}, 0},
	{"V25", level124, Packet{Code: PRSDagtagReq, Sector: 8192, BlockID: 0x1122334455667788, Size: 64 << 10, Dagtag: 0x2001}, 0},
	{"V26a", level101, Packet{Code: PRSDataRequest, Sector: 8192, BlockID: IDSyncer, Size: 64 << 10}, 0},
	{"V26b", level101, Packet{Code: PRSWriteAck, Sector: 8192, BlockID: IDSyncer, Size: 64 << 10, Seq: 4}, 0},
	{"V27a", level101, Packet{Code: PPing, Volume: VolumeNone}, 0},
	{"V27b", level124, Packet{Code: PPing, Volume: VolumeNone}, 0},
	{"V29", level124, Packet{Code: PCurrentUUID, UUID: 0x8f1d2c3b4a596879, Nodes: ^uint64(3)}, 0},
	{"V30", level124, Packet{Code: PConfirmStable, Volume: VolumeNone, BlockID: vectorID, Youngest: vectorID + 0x200, SetSize: 3}, 0},
}

func v11() *UUIDs110 {
	u := &UUIDs110{Current: 0x8f1d2c3b4a596878, DirtyBits: 264, Flags: UUIDFlagStable | UUIDFlagReconnect,
		BitmapMask: 6, HistoryLen: 32, History: [32]uint64{0x1122334455667788, 0x99aabbccddeeff00}}
	for n := range u.Bitmap {
		u.Bitmap[n] = UUIDUnknown
	}
	u.Bitmap[1], u.Bitmap[2] = 0, 0x1122334455667788
	return u
}

func v23(flags uint32, body uint64) *TwoPC {
	return &TwoPC{TID: 0x1a2b3c4d, Flags: flags, Target: 1, NodesToReach: ^uint64(3), Body: [2]uint64{0, body}}
}

func unhex(s string) []byte {
	b, err := hex.DecodeString(s)
	if err != nil {
		panic(err)
	}
	return b
}

// counting returns the bytes 0, 1, 2 and so on.
func counting(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}

// loadConstructed returns the bytes by name, their digest checked.
func loadConstructed(t testing.TB) map[string][]byte {
	t.Helper()
	text, err := os.ReadFile("../../testdata/wire/constructed.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]byte{}
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if f[0] == "#" {
			continue
		}
		b := unhex(f[3])
		sum := sha256.Sum256(b)
		if strconv.Itoa(len(b)) != f[1] || hex.EncodeToString(sum[:8]) != f[2] {
			t.Fatalf("%s: %d bytes with digest %x, want %s and %s", f[0], len(b), sum[:8], f[1], f[2])
		}
		all[f[0]] = b
	}
	return all
}

func TestConstructed(t *testing.T) {
	raw := loadConstructed(t)
	if len(raw) != len(constructed)+1 { // V28 is a header only
		t.Errorf("%d vectors in the file, %d in the table", len(raw), len(constructed))
	}
	for _, v := range constructed {
		want := raw[v.name]
		bulk := want[len(want)-v.data:]
		if got := append(v.p.Append(nil, v.level), bulk...); !bytes.Equal(got, want) {
			t.Errorf("%s encodes to\n%x, want\n%x", v.name, got, want)
		}
		if got := decodeOne(t, v.name, want, v.level, streamOf(v.p.Code)); !cmp.Equal(got, v.p) {
			t.Errorf("%s: %s", v.name, cmp.Diff(v.p, got))
		}
	}
}

// TestHeader95 is V28: only the header, of a packet of 64 KiB data.
func TestHeader95(t *testing.T) {
	want := loadConstructed(t)["V28"]
	p := Packet{Code: PData, DataLen: 64 << 10}
	if got := p.Append(nil, level95)[:8]; !bytes.Equal(got, want) {
		t.Errorf("header %x, want %x", got, want)
	}
	h, err := DecodeHeader(want, level95, Data)
	if h != (Header{PData, 0, 65560, Data, 8}) || err != nil {
		t.Errorf("DecodeHeader = %+v, %v", h, err)
	}
}

func streamOf(c Code) Stream { return rowOf(c).Stream & -rowOf(c).Stream }

func decodeOne(t testing.TB, name string, b []byte, l Level, s Stream) (p Packet) {
	t.Helper()
	h, err := DecodeHeader(b, l, s)
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return p
	}
	n, err := l.FixedLen(h)
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return p
	}
	if err := Decode(h, b[h.Len:][:n], l, &p); err != nil {
		t.Errorf("%s: %v", name, err)
	}
	return p
}

// TestConstructedBitmaps compares the bits behind V18, V19 and V20.
func TestConstructedBitmaps(t *testing.T) {
	raw := loadConstructed(t)
	for _, v := range []struct {
		name string
		n    unit.Bit
		set  func(unit.Bit) bool
	}{
		{"V18", 262144, func(i unit.Bit) bool { return i >= 100 && i < 108 || i >= 1000 && i < 1256 }},
		{"V19", 262144, func(i unit.Bit) bool { return i < 4096 }},
		{"V20", 128, func(i unit.Bit) bool { return i%2 == 1 }},
	} {
		src, dst := newBitset(v.n), newBitset(v.n)
		for i := range v.n {
			src.bits[i] = v.set(i)
		}
		var sent []byte
		s, r := NewBitmapSender(v.n, true, level101), NewBitmapReceiver(v.n, level101)
		p, buf, done := Packet{}, make([]byte, 0, MaxPacket), false
		for s.Next(&p, src, buf) {
			if done {
				t.Errorf("%s: complete, but %v follows", v.name, p.Code)
			}
			sent = p.Append(sent, level101)
			var err error
			if done, err = r.Take(&p, dst); err != nil {
				t.Errorf("%s: %v", v.name, err)
			}
		}
		if !bytes.Equal(sent, raw[v.name]) || !done || !dst.equal(src.bits) {
			t.Errorf("%s: sent %x, complete %v, equal %v", v.name, sent, done, dst.equal(src.bits))
		}
	}
}
