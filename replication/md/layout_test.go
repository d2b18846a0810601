package md

import (
	"errors"
	"testing"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/unit"
	"pgregory.net/rapid"
)

// TestLayout has what drbdmeta and real kernels made of these devices.
func TestLayout(t *testing.T) {
	const mib = 1 << 20
	striped := actlog.Ring{Stripes: 2, StripeBlocks: 4}
	for _, c := range []struct {
		capacity uint64
		p        Placement
		peers    uint32
		ring     actlog.Ring
		mdSize   uint32
		al, bm   int32
		at       uint64
		maxData  unit.Sector // 0: not known from elsewhere
	}{
		{64 * mib, Internal, 1, actlog.DefaultRing, 80, -64, -72, 67104768, 130992},
		{64 * mib, Internal, 3, actlog.DefaultRing, 88, -64, -80, 67104768, 0},
		{64 * mib, Internal, 2, striped, 80, -64, -72, 67104768, 0},
		{512 * mib, Internal, 1, actlog.DefaultRing, 104, -64, -96, 536866816, 1048472},
		{512 * mib, Internal, 3, actlog.DefaultRing, 168, -64, -160, 536866816, 1048408},
		{512 * mib, FlexInternal, 3, actlog.DefaultRing, 168, -64, -160, 536866816, 1048408},
		{64*mib + 3584, Internal, 1, actlog.DefaultRing, 80, -64, -72, 67104768, 0},
		{8 * mib, FlexExternal, 1, actlog.DefaultRing, 16384, 8, 72, 0, 0},
		{8 * mib, FlexExternal, 7, actlog.DefaultRing, 16384, 8, 72, 0, 0},
		{256 * mib, 1, 1, actlog.DefaultRing, 262144, 8, 72, 134217728, 134180864 * 8 * 8},
	} {
		l, err := Shape{c.p, c.capacity, c.peers, c.ring, 4096}.Layout()
		if err != nil {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		if l.MDSize != c.mdSize || l.ALOffset != c.al || l.BMOffset != c.bm || l.Superblock != c.at ||
			c.maxData != 0 && l.MaxData != c.maxData {
			t.Errorf("%+v: %+v", c, l)
		}
	}
}

// TestLayoutFits: the areas lie in the device, in order, without overlap,
// aligned, and the bitmap covers the data.
func TestLayoutFits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := Shape{
			Placement:   rapid.SampledFrom([]Placement{Internal, FlexExternal, 0, 3}).Draw(t, "placement"),
			Capacity:    rapid.Uint64Range(0, maxCapacity).Draw(t, "capacity") >> rapid.IntRange(0, 40).Draw(t, "shift"),
			MaxPeers:    uint32(rapid.IntRange(1, 31).Draw(t, "peers")),
			Ring:        rapid.SampledFrom([]actlog.Ring{actlog.DefaultRing, {Stripes: 2, StripeBlocks: 4}, {Stripes: 5, StripeBlocks: 16}}).Draw(t, "ring"),
			BytesPerBit: rapid.SampledFrom([]uint32{4096, 1 << 16}).Draw(t, "bpb"),
		}
		l, err := s.Layout()
		if err != nil {
			if _, ok := errors.AsType[*Error](err); !ok {
				t.Fatalf("error %v", err)
			}
			return
		}
		first, second, third := [2]uint64{l.Bitmap, l.BitmapRoom}, [2]uint64{l.AL, l.ALBytes}, [2]uint64{l.Superblock, BlockSize}
		if !s.Placement.internal() {
			first, third = third, first
		}
		switch {
		case first[0]+first[1] != second[0], second[0]+second[1] != third[0], third[0]+third[1] > s.Capacity:
			t.Fatalf("areas %v %v %v of %d", first, second, third, s.Capacity)
		case first[0]%4096 != 0 || second[0]%4096 != 0 || third[0]%4096 != 0:
			t.Fatalf("areas %v %v %v are not aligned", first, second, third)
		case BitmapBytes(l.MaxData, s.BytesPerBit, s.MaxPeers) > l.BitmapRoom:
			t.Fatalf("the bitmap of %d sectors does not fit %d bytes", l.MaxData, l.BitmapRoom)
		case s.Placement.internal() && l.MaxData.Bytes() > l.Bitmap:
			t.Fatalf("data of %d bytes reach into the meta data at %d", l.MaxData.Bytes(), l.Bitmap)
		}
		roundTrip(t, s)
	})
}

// roundTrip: fresh meta data of any shape are found again.
func roundTrip(t *rapid.T, s Shape) {
	sb, err := New(V09, s)
	if err != nil {
		t.Fatal(err)
	}
	block := make([]byte, BlockSize)
	sb.Encode(block)
	got, err := Decode(block)
	if err != nil || got != sb {
		t.Fatalf("Decode = %+v, %v", got, err)
	}
	if _, err := got.CheckPlace(s.Placement, s.Capacity); err != nil {
		t.Fatal(err)
	}
}
