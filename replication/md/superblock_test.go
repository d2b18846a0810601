package md

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md/mdtest"
	"github.com/urbd/urbd/replication/unit"
)

func fresh(t testing.TB, v Version, peers uint32) Superblock {
	t.Helper()
	sb, err := New(v, DefaultShape(Internal, 64<<20, peers))
	if err != nil {
		t.Fatal(err)
	}
	return sb
}

// TestRefused: what is not ours, or not intact, is named and has DRBD's code.
func TestRefused(t *testing.T) {
	for _, c := range []struct {
		name    string
		damage  func(b []byte)
		problem Problem
		code    int
	}{
		{"zeroes", func(b []byte) { clear(b) }, NoSignature, 119},
		{"other magic", func(b []byte) { b[offMagic] = 0 }, NoSignature, 119},
		{"version 7", func(b []byte) { be.PutUint32(b[offMagic:], 0); be.PutUint32(b[offMagic07:], magic07) }, UnknownVersion, 119},
		{"later version", func(b []byte) { be.PutUint32(b[offMagic:], magic09+1) }, UnknownVersion, 119},
		{"no peers", func(b []byte) { be.PutUint32(b[off9MaxPeers:], 0) }, Invalid, 119},
		{"too many peers", func(b []byte) { be.PutUint32(b[off9MaxPeers:], 32) }, Invalid, 119},
		{"node id", func(b []byte) { be.PutUint32(b[off9NodeID:], 32) }, Invalid, 119},
		{"bytes per bit", func(b []byte) { be.PutUint32(b[offBytesPerBit:], 5000) }, Invalid, 119},
		{"half a ring", func(b []byte) { be.PutUint32(b[off9Stripes:], 0) }, Invalid, 119},
		{"huge ring", func(b []byte) { be.PutUint32(b[off9StripeSize:], 1<<31) }, Invalid, 119},
		{"slot", func(b []byte) { be.PutUint32(b[off9Peers+3*peerBytes+offPeerIndex:], 2) }, Invalid, 119},
		{"slot taken twice", func(b []byte) {
			be.PutUint32(b[off9Peers+3*peerBytes+offPeerIndex:], 0)
			be.PutUint32(b[off9Peers+4*peerBytes+offPeerIndex:], 0)
		}, Invalid, 119},
		{"own slot", func(b []byte) { be.PutUint32(b[off9Peers+1*peerBytes+offPeerIndex:], 0) }, Invalid, 119},
		{"other node", func(b []byte) { be.PutUint32(b[off9NodeID:], 2) }, WrongNode, 119},
		{"al offset", func(b []byte) { be.PutUint32(b[offALOffset:], 8) }, WrongSize, 119},
		{"bm offset", func(b []byte) { be.PutUint32(b[offBMOffset:], 72) }, WrongSize, 119},
		{"other ring", func(b []byte) { be.PutUint32(b[off9Stripes:], 2) }, WrongSize, 119},
		{"too coarse a bitmap", func(b []byte) { be.PutUint32(b[offBytesPerBit:], 2<<20) }, Invalid, 119},
		{"size", func(b []byte) { be.PutUint64(b[off9EffectiveSize:], 1<<30) }, WrongSize, 119},
		{"absurd size", func(b []byte) { be.PutUint64(b[off9EffectiveSize:], 1<<63) }, Invalid, 119},
	} {
		sb, block := fresh(t, V09, 2), make([]byte, BlockSize)
		sb.Encode(block)
		c.damage(block)
		got, err := Decode(block)
		if err == nil {
			_, err = got.Check(Internal, 64<<20, 1)
		}
		var bad *Error
		if !errors.As(err, &bad) || bad.Problem != c.problem || bad.Code() != c.code {
			t.Errorf("%s: error %v, want problem %d with code %d", c.name, err, c.problem, c.code)
		}
	}
}

// TestOtherDevice: meta data of a device of another size.
func TestOtherDevice(t *testing.T) {
	sb := fresh(t, V09, 1)
	var bad *Error
	for capacity, want := range map[uint64]Problem{256 << 20: WrongSize, 32 << 10: TooSmall} {
		if _, err := sb.Check(Internal, capacity, 0); !errors.As(err, &bad) || bad.Problem != want {
			t.Errorf("%d bytes: %v", capacity, err)
		}
	}
	sb.EffectiveSize, sb.Flags = 1000, Consistent
	if err := sb.CheckShrink(999, 0); !errors.As(err, &bad) || bad.Code() != 170 {
		t.Errorf("implicit shrink: %v", err)
	}
	for _, err := range []error{sb.CheckShrink(1000, 0), sb.CheckShrink(999, 999)} {
		if err != nil {
			t.Error(err)
		}
	}
}

func TestAllocateSlot(t *testing.T) {
	sb := fresh(t, V09, 2)
	for _, c := range []struct {
		node, slot int
		ok         bool
	}{{2, 0, true}, {1, 1, true}, {2, 0, true}, {3, 0, false}} {
		if slot, ok := sb.AllocateSlot(c.node); slot != c.slot || ok != c.ok {
			t.Errorf("node %d: slot %d, %v; want %d, %v", c.node, slot, ok, c.slot, c.ok)
		}
	}
	sb.Peers[2].BitmapIndex = -1
	if sb.SlotTaken(0) || !sb.SlotTaken(1) {
		t.Error("slot 0 is free, slot 1 is not")
	}
	if slot, ok := sb.AllocateSlot(3); slot != 0 || !ok {
		t.Errorf("node 3: slot %d, %v", slot, ok)
	}
}

// TestAssign: in memory the only peer of version 8 has its node id, on disk it
// has none.
func TestAssign(t *testing.T) {
	sb := fresh(t, V08, 1)
	sb.Peers[0].BitmapUUID, sb.Peers[0].Flags = 7, PeerConnected
	before := make([]byte, BlockSize)
	sb.Encode(before)
	sb.Assign(0, 1)
	if p := sb.Peers[1]; p.BitmapUUID != 7 || p.BitmapIndex != 0 || sb.Peers[0].BitmapIndex != -1 {
		t.Fatalf("%+v", sb.Peers[:2])
	}
	after := make([]byte, BlockSize)
	sb.Encode(after)
	if i := firstDiff(before, after); i >= 0 {
		t.Errorf("byte %#x differs after the ids were assigned", i)
	}
	if _, err := sb.Check(Internal, 64<<20, 0); err != nil {
		t.Error(err)
	}
}

func TestConversion(t *testing.T) {
	sb, _, _ := decodeImage(t, "v08-flexext-8m-setgi")
	to := sb.ToV09(2)
	if to.Peers[2].BitmapUUID != 0x99AABBCCDDEEFF00 || to.Peers[2].BitmapIndex != 0 || to.Peers[0].BitmapUUID != 0 {
		t.Fatalf("%+v", to.Peers)
	}
	anonymous := sb.ToV09(-1)
	withoutOwn := anonymous
	withoutOwn.ClearOwnRecord(0)
	for _, v09 := range []Superblock{to, anonymous, withoutOwn} {
		back, err := v09.ToV08(0, false)
		back.PeerMaxBioSize = sb.PeerMaxBioSize
		if err != nil || back != sb {
			t.Errorf("back: %v\n%+v\n%+v", err, back, sb)
		}
	}
	// Without an id it is what drbdmeta 9.22 makes, but every node has the record, and that has the bitmap UUID.
	want, _, _ := decodeImage(t, "v09-flexext-8m-converted")
	want.Peers[0].BitmapUUID = 0x99AABBCCDDEEFF00
	for n := range want.Peers {
		want.Peers[n] = want.Peers[0]
	}
	if anonymous != want {
		t.Errorf("without an id:\n%+v\n%+v", anonymous, want)
	}
	to.History[2] = 5
	var loss *LossError
	if _, err := to.ToV08(0, false); !errors.As(err, &loss) {
		t.Errorf("a third history UUID: %v", err)
	}
}

// TestApplyAtEnd: extents beyond the device, or half in it.
func TestApplyAtEnd(t *testing.T) {
	b := bitmap.New(1500, 2, nil)
	if n := Apply(b, []unit.Extent{1, 2, 0xfffffffe}); n != 2*(1500-1024) {
		t.Errorf("%d bits", n)
	}
}

// TestCleanIsMagic: version 8 says unclean with its magic too.
func TestCleanIsMagic(t *testing.T) {
	sb, block := fresh(t, V08, 1), make([]byte, BlockSize)
	for _, c := range []struct {
		flags Flags
		magic uint32
	}{{ALClean, magic08}, {PrimaryInd, magic84Unclean}} {
		sb.Flags = c.flags
		sb.Encode(block)
		if m := binary.BigEndian.Uint32(block[offMagic:]); m != c.magic {
			t.Errorf("flags %#x: magic %#x", c.flags, m)
		}
	}
	binary.BigEndian.PutUint32(block[offFlags:], uint32(ALClean)) // contradicts the magic
	if got, err := Decode(block); err != nil || !got.Unclean() {
		t.Errorf("%+v, %v", got.Flags, err)
	}
}

// FuzzDecode: what decodes, encodes to something that decodes to the same, and
// a layout that is accepted lies in the device.
func FuzzDecode(f *testing.F) {
	for _, name := range mdtest.Names {
		_, l, m := decodeImage(f, name)
		f.Add(m.At(int64(l.Superblock), BlockSize), uint64(m.Size), int32(placeOf(name)))
	}
	f.Fuzz(func(t *testing.T, data []byte, capacity uint64, placement int32) {
		block := make([]byte, BlockSize)
		copy(block, data)
		sb, err := Decode(block)
		if err != nil {
			return
		}
		sb.Encode(block)
		again, err := Decode(block)
		if err != nil || again != sb {
			t.Fatalf("decoded again: %v\n%+v\n%+v", err, again, sb)
		}
		l, err := sb.CheckPlace(Placement(placement), capacity)
		if err != nil {
			return
		}
		for _, area := range [][2]uint64{{l.Superblock, BlockSize}, {l.AL, l.ALBytes}, {l.Bitmap, l.BitmapRoom}} {
			if area[0]+area[1] > capacity || area[0]+area[1] < area[0] {
				t.Fatalf("area %v of a device of %d bytes", area, capacity)
			}
		}
	})
}

func TestNoAllocations(t *testing.T) {
	sb, block := fresh(t, V09, 3), make([]byte, BlockSize)
	if n := testing.AllocsPerRun(100, func() {
		sb.Encode(block)
		sb, _ = Decode(block)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkEncode(b *testing.B) {
	sb, block := fresh(b, V09, 3), make([]byte, BlockSize)
	b.ReportAllocs()
	for b.Loop() {
		sb.Encode(block)
	}
}
