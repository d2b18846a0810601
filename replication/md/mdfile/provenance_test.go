package mdfile

import (
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
	"github.com/urbd/urbd/replication/unit"
)

const noSlot = -1

// laterDisk returns meta data as DRBD 9.3.4 leaves them after "down": the activity log is not called clean, node 1
// owns the first of three slots, and the given flags are set. One block is marked in markedSlot.
func laterDisk(t *testing.T, features uint64, peerFlags byte, markedSlot int, change func(*md.Superblock)) (Place, md.Superblock) {
	t.Helper()
	const capacity = 64 << 20
	place := Place{mdtest.NewImage(capacity), md.Internal, capacity}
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
		{"changed block tracking", 7, 0, noSlot, asItIs, "of which 0x4 is unknown"},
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
			if got, err := md.Decode(block); err != nil || got != want || md.HasProvenance(block) {
				t.Errorf("afterwards the disk has flags: %v, and the superblock %+v, %v", md.HasProvenance(block), got, err)
			}
		})
	}
}
