package wire

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/urbd/urbd/replication/unit"
)

func randomWrite(r *rand.Rand) (Packet, Level, Stream) {
	l := Level{Version: []uint32{99, 100, 101, 118, 124}[r.IntN(5)]}
	p := Packet{Code: PWriteAck, Volume: uint16(r.Uint32()), Sector: unit.Sector(r.Uint64()), BlockID: r.Uint64(), Seq: r.Uint32()}
	if r.IntN(2) == 0 {
		p.Size = r.Uint32()
		return p, l, Control
	}
	p.Code, p.Flags, p.DataLen = PData, r.Uint32(), uint32(r.IntN(MaxBioSize/unit.SectorSize+1))*unit.SectorSize
	return p, l, Data
}

func TestAppendWriteAgreesWithTheGeneralCode(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		p, l, _ := randomWrite(r)
		got, want := p.Append(append(make([]byte, 0, 100), 7), l), p.appendAny([]byte{7}, l)
		if !bytes.Equal(got, want) {
			t.Fatalf("%+v at %+v is %x, want %x", p, l, got, want)
		}
	}
}

// Most of these packets have a flipped bit, come on the wrong stream, or meet a level with a digest.
func TestDecodeWriteAgreesWithTheGeneralCode(t *testing.T) {
	r, taken := rand.New(rand.NewPCG(3, 4)), 0
	for range 20000 {
		p, l, s := randomWrite(r)
		b := p.appendAny(nil, l)
		switch r.IntN(6) {
		case 0, 1, 2:
			b[r.IntN(header100Len)] ^= 1 << r.IntN(8)
		case 3:
			s ^= Data | Control
		case 4:
			l.DigestLen = 4 * r.IntN(2)
		}
		got, want := Packet{Barrier: 1}, Packet{}
		if !DecodeWrite(b, &l, s, &got) {
			continue
		}
		taken++
		h, err := DecodeHeader(b, l, s)
		if err == nil {
			err = Decode(h, b[h.Len:], l, &want)
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x at %+v on the %v stream is %+v, want %+v (%v)", b, l, s, got, want, err)
		}
	}
	if taken < 2000 {
		t.Errorf("the shortcut took only %d packets", taken)
	}
}
