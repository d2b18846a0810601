package actlog

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/md/mdtest"
	"github.com/urbd/urbd/replication/unit"
)

// writeTo begins and ends one write to e and puts the transaction, if there is
// one, into area.
func writeTo(t testing.TB, l *Log, area []byte, e unit.Extent) {
	t.Helper()
	state, ticket := l.Begin(e, e)
	if state == Cold {
		commit(l, area)
	}
	if l.Durable() < ticket {
		t.Fatalf("extent %d: %v, ticket %d, durable %d", e, state, ticket, l.Durable())
	}
	l.End(e, e)
}

func commit(l *Log, area []byte) {
	var block [BlockSize]byte
	copy(area[l.Prepare(block[:])*BlockSize:], block[:])
	l.Committed()
}

func emptyRing(r Ring) []byte {
	area := make([]byte, r.Blocks()*BlockSize)
	for i := range r.Blocks() {
		Seq{}.EncodeInitialised(area[i*BlockSize:][:BlockSize])
	}
	return area
}

func upTo(from, to unit.Extent) (all []unit.Extent) {
	for e := from; e <= to; e++ {
		all = append(all, e)
	}
	return all
}

// TestKernelRings repeats what real kernels logged, byte for byte.
func TestKernelRings(t *testing.T) {
	for _, c := range []struct {
		image      string
		at         int64 // of the ring in the image
		slots      int
		ring       Ring
		initialise bool // the kernel wrote a ring of empty transactions at attach
		extents    []unit.Extent
	}{
		{"v09-int-512m-p3-kernel-primary", 512<<20 - 4096 - 8*4096, 67, DefaultRing, false,
			[]unit.Extent{0, 1, 2, 3, 100, 101, 102, 80}},
		{"v09-int-64m-p2-stripes2x4-kernel-primary", 64<<20 - 4096 - 8*4096, 1237, Ring{2, 4}, false,
			append(upTo(0, 9), 11, 13)},
		{"v08-int-512m-kernel-primary", 512<<20 - 4096 - 8*4096, 67, DefaultRing, true,
			slices.Concat(upTo(0, 69), upTo(100, 109), upTo(0, 70), []unit.Extent{104, 110, 111, 119})},
	} {
		t.Run(c.image, func(t *testing.T) {
			want := mdtest.Load(t, c.image).At(c.at, c.ring.Blocks()*BlockSize)
			got, l := emptyRing(c.ring), New(c.slots, c.ring)
			for range c.ring.Blocks() {
				if c.initialise {
					commit(l, got)
				}
			}
			for _, e := range c.extents {
				writeTo(t, l, got, e)
			}
			for i := range c.ring.Blocks() {
				if g, w := got[i*BlockSize:][:BlockSize], want[i*BlockSize:][:BlockSize]; !bytes.Equal(g, w) {
					t.Errorf("block %d, transaction %d: differs from the kernel's, %d", i, number(g), number(w))
				}
			}
			r, err := Replay(want, c.ring)
			if err != nil || r.Newest != l.Number()-1 || !slices.Equal(r.Extents, named(l)) {
				t.Errorf("Replay = %+v, %v; want %v", r, err, named(l))
			}
		})
	}
}

// named returns the extents that the disk names.
func named(l *Log) (all []unit.Extent) {
	for _, s := range l.slots {
		if s.disk != free {
			all = append(all, s.disk)
		}
	}
	return sorted(all)
}

// TestKernelChecksums: the transactions without updates of a first attach with
// DRBD 8.4.11.
func TestKernelChecksums(t *testing.T) {
	for _, c := range []struct {
		slots int
		want  map[int]uint32 // by transaction
	}{
		{67, map[int]uint32{0: 0x3ef8578b, 1: 0x9b289ff1, 2: 0x70b5b18e, 3: 0xd56579f4,
			4: 0xa2639b81, 5: 0x07b353fb, 6: 0xec2e7d84, 7: 0x49feb5fe}},
		{1237, map[int]uint32{4: 0xef0def24, 5: 0x3a823141, 6: 0xa1400921, 7: 0x74cfd744}},
	} {
		l, area := New(c.slots, DefaultRing), emptyRing(DefaultRing)
		for range 8 {
			commit(l, area)
		}
		for tr, want := range c.want {
			if got := binary.BigEndian.Uint32(area[tr*BlockSize+offCRC:]); got != want {
				t.Errorf("%d slots, transaction %d: checksum %#x, want %#x", c.slots, tr, got, want)
			}
		}
	}
}

func TestInitialisedBlock(t *testing.T) {
	b := bytes.Repeat([]byte{0xa5}, BlockSize)
	Seq{}.EncodeInitialised(b)
	if crc := binary.BigEndian.Uint32(b[offCRC:]); crc != 0x709cc651 {
		t.Errorf("checksum %#x", crc)
	}
}
