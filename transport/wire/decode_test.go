package wire

import (
	"errors"
	"strings"
	"testing"
)

// TestDecodeRefuses changes one field of a good packet to something that the
// kernels drop the connection for.
func TestDecodeRefuses(t *testing.T) {
	full := strings.Repeat("x", 64)
	for _, v := range []struct {
		name string
		p    Packet
		fix  func(body []byte)
	}{
		{"data of half a sector", Packet{Code: PData, DataLen: 4096 + 256}, nil},
		{"trim of half a sector", Packet{Code: PTrim, Size: 256}, nil},
		{"trim above 128 MiB", Packet{Code: PTrim, Size: 128<<20 + 512}, nil},
		{"request of nothing", Packet{Code: PDataRequest}, nil},
		{"request of half a sector", Packet{Code: PRSDataRequest, Size: 768}, nil},
		{"request above 1 MiB", Packet{Code: POVRequest, Size: 1<<20 + 512}, nil},
		{"half a bitmap word", Packet{Code: PBitmap, Bytes: make([]byte, 12)}, nil},
		{"unknown bitmap code", Packet{Code: PCompressedBitmap, Bytes: []byte{1, 0}}, nil},
		{"integrity name without end", Packet{Code: PProtocol, Protocol: &Protocol{IntegrityAlg: "crc32c"}},
			func(b []byte) { b[30] = 'x' }},
		{"verify name without end", Packet{Code: PSyncParam89, SyncParam: &SyncParam{}},
			func(b []byte) { copy(b[4:], full) }},
		{"csums name without end", Packet{Code: PSyncParam89, SyncParam: &SyncParam{}},
			func(b []byte) { copy(b[68:], full) }},
		{"a node above 31", Packet{Code: PUUIDs110, UUIDs110: &UUIDs110{HistoryLen: 32}},
			func(b []byte) { b[35] = 1 }},
		{"fewer UUIDs than nodes", Packet{Code: PUUIDs110, UUIDs110: &UUIDs110{HistoryLen: 1}},
			func(b []byte) { b[39] = 3 }},
		{"too much history", Packet{Code: PUUIDs110, UUIDs110: &UUIDs110{BitmapMask: 1, HistoryLen: 32}},
			func(b []byte) { b[39] = 0 }},
	} {
		l := level101
		if rowOf(v.p.Code).Since >= 110 {
			l = level118
		}
		b := v.p.Append(nil, l)
		if v.fix != nil {
			v.fix(b[header100Len:])
		}
		h, err := DecodeHeader(b, l, Data)
		if err != nil {
			t.Fatalf("%s: %v", v.name, err)
		}
		var e *Error
		if err := Decode(h, b[header100Len:], l, &Packet{}); !errors.As(err, &e) || e.Code != v.p.Code {
			t.Errorf("%s: %v, want an *Error about %v", v.name, err, v.p.Code)
		} else {
			t.Log(err)
		}
	}
}

// TestUUIDs110Unaligned has half a UUID at the end.
func TestUUIDs110Unaligned(t *testing.T) {
	h := Header{Code: PUUIDs110, Length: 44, Stream: Data}
	if err := Decode(h, make([]byte, 44), level118, &Packet{}); err == nil {
		t.Error("44 bytes are taken")
	}
}

// TestVolumes checks whom a packet without a volume of its own is said to be for.
func TestVolumes(t *testing.T) {
	for _, v := range []struct {
		code           Code
		level          Level
		volume         uint16
		field, decoded uint16
	}{
		{PPing, level101, 7, 0, VolumeNone},
		{PPing, level118, 7, VolumeNone, VolumeNone},
		{PUnplugRemote, level101, 7, 7, 7},
		{PUnplugRemote, level118, 7, VolumeNone, VolumeNone},
		{PState, level118, 7, 7, 7},
		{PState, level118, VolumeNone, VolumeNone, VolumeNone},
		{PSyncUUID, level101, 7, 7, 7},
	} {
		p := Packet{Code: v.code, Volume: v.volume}
		b := p.Append(nil, v.level)
		got := decodeOne(t, v.code.String(), b, v.level, streamOf(v.code))
		if be.Uint16(b[4:]) != v.field || got.Volume != v.decoded {
			t.Errorf("%v of volume %d at %d: sent %d, decoded %d; want %d, %d",
				v.code, v.volume, v.level.Version, be.Uint16(b[4:]), got.Volume, v.field, v.decoded)
		}
	}
}

// TestOurBugsPanic holds what Append and Decode refuse to do for a caller.
func TestOurBugsPanic(t *testing.T) {
	for name, f := range map[string]func(){
		"write same":     func() { (&Packet{Code: PWSame}).Append(nil, level101) },
		"no such packet": func() { (&Packet{Code: 0x26}).Append(nil, level101) },
		"digest missing": func() { (&Packet{Code: PData}).Append(nil, Level{Version: 101, DigestLen: 4}) },
		"digest too many": func() {
			(&Packet{Code: PData, Digest: counting(4)}).Append(nil, level101)
		},
		"name too long": func() {
			(&Packet{Code: PProtocol, Protocol: &Protocol{IntegrityAlg: strings.Repeat("x", 64)}}).Append(nil, level101)
		},
		"node above 31": func() {
			(&Packet{Code: PUUIDs110, UUIDs110: &UUIDs110{BitmapMask: 1 << 32}}).Append(nil, level118)
		},
		"body missing": func() {
			_ = Decode(Header{Code: PBarrier, Length: 8, Stream: Data}, nil, level101, &Packet{})
		},
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s: no panic", name)
				}
			}()
			f()
		}()
	}
}
