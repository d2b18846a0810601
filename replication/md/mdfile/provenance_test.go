package mdfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
	"github.com/urbd/urbd/replication/unit"
)

const noSlot = -1

// laterDisk returns meta data as DRBD 9.3.4 leaves them after "down": the activity log is not called clean, node 1
// owns the first of three slots, and the given flags are set. One block is marked in markedSlot.
func laterDisk(t *testing.T, features uint64, peerFlags byte, markedSlot int, change func(*md.Superblock)) (Location, md.Superblock) {
	t.Helper()
	const capacity = 64 << 20
	place := Location{mdtest.NewImage(capacity), md.Internal, capacity}
	sb, err := md.New(md.V09, md.DefaultShape(md.Internal, capacity, 3))
	if err != nil {
		t.Fatal(err)
	}
	sb.NodeID, sb.CurrentUUID, sb.EffectiveSize, sb.Flags = 0, 0x1110, unit.SectorsOf(60<<20), md.Consistent|md.WasUpToDate
	sb.Peers[1] = md.Peer{Flags: md.PeerDeviceSeen}
	change(&sb)
	f, err := Create(place, sb)
	if err != nil {
		t.Fatal(err)
	}
	if bits := loadBits(t, f); markedSlot != noSlot {
		bits.Set(markedSlot, bits.Bits()-1, bits.Bits())
		if err := f.StoreBitmap(bits); err != nil {
			t.Fatal(err)
		}
	}
	block := superblockAt(t, f)
	binary.BigEndian.PutUint64(block[0x18:], features)
	block[0x70+32+19] |= peerFlags
	if features&4 != 0 {
		binary.BigEndian.PutUint32(block[0x594:], math.MaxUint32) // The unused bookmark has the slot -1.
	}
	if features&8 != 0 {
		binary.BigEndian.PutUint32(block[0x68:], 2)
	}
	if err := f.putSuper(block); err != nil {
		t.Fatal(err)
	}
	return place, f.Super
}

func superblockAt(t *testing.T, f *File) []byte {
	t.Helper()
	block := make([]byte, md.BlockSize)
	if _, err := f.Device.ReadAt(block, int64(f.Layout.Superblock)); err != nil {
		t.Fatal(err)
	}
	return block
}

func TestDisksOfLaterDRBD(t *testing.T) {
	asItIs := func(*md.Superblock) {}
	thirdDisk := func(sb *md.Superblock) { sb.Peers[2] = md.Peer{BitmapIndex: 1, Flags: md.PeerDeviceSeen} }
	for _, c := range []struct {
		name       string
		features   uint64
		peerFlags  byte
		markedSlot int
		change     func(*md.Superblock)
		refusal    string
	}{
		{"stopped in order", 3, 0x60, noSlot, asItIs, ""},
		{"made by drbdmeta 9.35", 1, 0, noSlot, asItIs, ""},
		{"an older drbdmeta has cleared the features", 0, 0x40, noSlot, asItIs, ""},
		{"a spare slot counts from day 0", 3, 0x60, 2, asItIs, ""},
		{"a marked block", 3, 0, 0, asItIs, "4 KiB are marked as out of sync with node-id 1"},
		{"a marked block, and only a peer's flag", 0, 0x20, 0, asItIs, "4 KiB are marked"},
		{"power loss", 3, 0, noSlot, func(sb *md.Superblock) { sb.Flags |= md.PrimaryInd }, "not stopped in order"},
		{"no resync since a crash", 3, 0, noSlot, func(sb *md.Superblock) { sb.Flags |= md.CrashedPrimary }, "not stopped in order"},
		{"invalidated", 3, 0, noSlot, func(sb *md.Superblock) { sb.Peers[1].Flags |= md.PeerFullSync }, "a full resync with node-id 1"},
		{"9.3.5", 7, 0x60, 2, asItIs, ""},
		{"9.3.5 after a power loss", 7, 0, noSlot, func(sb *md.Superblock) { sb.Flags |= md.PrimaryInd }, "not stopped in order"},
		{"9.3.5 with a marked block", 7, 0x60, 0, asItIs, "4 KiB are marked"},
		{"stopped beside a Primary that writes", 7, 0x40, 0, thirdDisk, ""},
		{"stopped beside a Primary without a disk", 7, 0x40, 0, func(sb *md.Superblock) { sb.Peers[2].Flags = md.NodeExists }, ""},
		{"a third disk is a generation behind", 7, 0x60, 0, func(sb *md.Superblock) { thirdDisk(sb); sb.Peers[1].BitmapUUID = 0x2220 }, "4 KiB are marked"},
		{"an ordered history", 0xf, 0x60, noSlot, asItIs, ""},
		{"an ordered history with a marked block", 0xf, 0, 0, asItIs, "4 KiB are marked"},
		{"a fifth feature", 0x1f, 0, noSlot, asItIs, "of which 0x10 is unknown"},
	} {
		t.Run(c.name, func(t *testing.T) {
			place, want := laterDisk(t, c.features, c.peerFlags, c.markedSlot, c.change)
			f, err := Open(place)
			if c.refusal != "" {
				if bad, ok := errors.AsType[*md.Error](err); !ok || bad.Problem != md.UnknownFeature || !strings.Contains(err.Error(), c.refusal) {
					t.Fatalf("%v, want %q", err, c.refusal)
				}
				f, err = OpenIgnoringUnknown(place) // clear-unknown-flags remains for a node whose DRBD is gone.
			}
			if err != nil {
				t.Fatal(err)
			}
			if !md.HasProvenance(superblockAt(t, f)) {
				t.Fatal("opening has changed the disk")
			}
			if err := f.DropProvenance(); err != nil {
				t.Fatal(err)
			}
			block := superblockAt(t, f)
			if features, ordered, slot := block[0x1f], block[0x6b], block[0x597]; features|ordered|slot != 0 {
				t.Errorf("a kernel would trust the features %#x, %d ordered UUIDs and the bookmark's slot %d", features, ordered, slot)
			}
			if got, err := md.Decode(block); err != nil || got != want || md.HasProvenance(block) {
				t.Errorf("afterwards the disk has flags: %v, and the superblock %+v, %v", md.HasProvenance(block), got, err)
			}
		})
	}
}

// The slot of a bookmark lacks the writes from before the tracking began. A new peer must not get it as it is.
func TestGivingUpABookmarkMarksItsSlot(t *testing.T) {
	place, _ := laterDisk(t, 7, 0, 2, func(*md.Superblock) {})
	f, err := Open(place)
	if err != nil {
		t.Fatal(err)
	}
	block := superblockAt(t, f)
	binary.BigEndian.PutUint64(block[0x590:], 1<<32|2) // It is in use, with the slot 2. Its id may be 0.
	if err := f.putSuper(block); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(place); err == nil || !strings.Contains(err.Error(), "drbdadm cbt-stop") {
		t.Fatalf("a bookmark in use: %v", err)
	}
	if f, err = OpenIgnoringUnknown(place); err != nil {
		t.Fatal(err)
	}
	if err := f.DropUnknown(); err != nil {
		t.Fatal(err)
	}
	if f, err = Open(place); err != nil {
		t.Fatal(err)
	}
	if b := loadBits(t, f); b.Weight(2) != uint64(b.Bits()) || b.Weight(0) != 0 {
		t.Errorf("of %d bits, %d are set in the bookmark's slot and %d in the peer's", b.Bits(), b.Weight(2), b.Weight(0))
	}
}

// laterDump returns a dump as drbdmeta 9.36 prints it, of 100 blocks and with one peer.
func laterDump(features uint64, bookmark, words string) string {
	text := fmt.Sprintf(`version "v09"; max-peers 1; node-id 0; current-uuid 0x0000000000001110; flags 0x00000091;
		members 0x0000000000000003; features 0x%016X;
		peer[1] { bitmap-index 0; bitmap-uuid 0x0000000000000000; bitmap-dagtag 0x0000000000000000; flags 0x00000070; }`, features)
	for node := range md.MaxNodes {
		if node != 1 {
			text += fmt.Sprintf("peer[%d] { bitmap-index -1; bitmap-uuid 0x%016X; bitmap-dagtag 0x%016[2]X; flags 0x00000000; }\n", node, 0)
		}
	}
	return text + "history-uuids {" + strings.Repeat("0x0000000000000000;", md.HistoryUUIDs) + "}\n" + bookmark +
		`la-size-sect 800; bm-byte-per-bit 4096; device-uuid 0x0000000000000001; la-peer-max-bio-size 0;
		al-stripes 1; al-stripe-size-4k 8; bitmap[0] {` + words + "}"
}

func TestDumpsOfLaterDRBD(t *testing.T) {
	const bookmark = `cbt-bookmark { id 0x0000000000000000; bitmap-uuid 0x0000000000001110; bitmap-dagtag 0x0000000000000000;
		since 1799400000; flags 0x00000001; bitmap-index 0; }`
	for _, c := range []struct{ name, dump, refusal string }{
		{"in sync", laterDump(7, "", "2 times 0x0000000000000000;"), ""},
		{"bits beyond the end", laterDump(7, "", "0x0000000000000000; 9 times 0xFFFFFFF000000000;"), ""},
		{"the last block is marked", laterDump(7, "", "0x0000000000000000; 0xFFFFFFF800000000;"), ": 4 KiB are marked"},
		{"all blocks are marked", laterDump(0, "", "512 times 0xFFFFFFFFFFFFFFFF;"), ": 400 KiB are marked"},
		{"a bookmark", laterDump(7, bookmark, ""), "drbdadm cbt-stop"},
		{"a fifth feature", laterDump(0x17, "", ""), "of which 0x10 is unknown"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := Location{mdtest.NewImage(1 << 20), md.Internal, 1 << 20}
			var f *File
			img, err := Parse(strings.NewReader(c.dump))
			if err == nil {
				checkRestoredAsIs(t, img, p)
				f, err = Open(p)
			}
			if c.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), c.refusal) {
					t.Fatalf("%v, want %q", err, c.refusal)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := f.DropProvenance(); err != nil {
				t.Fatal(err)
			}
			if block := superblockAt(t, f); md.HasProvenance(block) || f.Super.Peers[1].Flags != md.PeerDeviceSeen {
				t.Errorf("taken over with the features %#x and the peer's flags %#x", block[0x1f], f.Super.Peers[1].Flags)
			}
		})
	}
}

// checkRestoredAsIs restores img, and checks that the next dump gives DRBD its notes back.
func checkRestoredAsIs(t *testing.T, img *Image, p Location) {
	if _, _, err := img.Restore(p); err != nil {
		t.Fatal(err)
	}
	f, err := OpenAsIs(p)
	if err != nil {
		t.Fatal(err)
	}
	again, err := Parse(strings.NewReader(dump(t, f)))
	if err != nil || again.Provenance != img.Provenance || again.Provenance.Peers[1] != 0x60 || again.Marked(0) != img.Marked(0) {
		t.Errorf("restored and dumped: %+v, %v", again, err)
	}
}
