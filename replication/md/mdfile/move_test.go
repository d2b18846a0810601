package mdfile

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
)

// dying is a device that fails all writes after some number of them. The earlier writes have reached it.
type dying struct {
	*mdtest.Image
	writes int
}

func (d *dying) WriteAt(p []byte, off int64) (int, error) {
	if d.writes == 0 {
		return 0, errBroken
	}
	d.writes--
	return d.Image.WriteAt(p, off)
}

const sizeBeforeMove = 1 << 30

// markedDisk returns a disk whose first and last bits are set in each slot. Of version 9 only one slot has an owner.
func markedDisk(t *testing.T, version md.Version) *mdtest.Image {
	disk, slots := mdtest.NewImage(sizeBeforeMove), uint32(3)
	if version == md.V08 {
		slots = 1
	}
	sb, err := md.New(version, md.DefaultShape(md.Internal, sizeBeforeMove, slots))
	if err != nil {
		t.Fatal(err)
	}
	sb.EffectiveSize, sb.CurrentUUID = 2_000_000, 0xc0ffee
	sb.Assign(0, 1)
	sb.AllocateSlot(1)
	f, err := Create(Location{disk, md.Internal, sizeBeforeMove}, sb)
	if err != nil {
		t.Fatal(err)
	}
	b, err := f.LoadBitmap()
	if err != nil {
		t.Fatal(err)
	}
	for slot := range b.Slots() {
		b.Set(slot, 0, 3)
		b.Set(slot, b.Bits()-70, b.Bits())
	}
	if err := f.StoreBitmap(b); err != nil {
		t.Fatal(err)
	}
	return disk
}

// checkAttach opens a disk of markedDisk as an attach does, and checks that no bit is lost.
func checkAttach(disk *mdtest.Image) error {
	f, err := Open(Location{disk, md.Internal, uint64(disk.Size)})
	if err != nil {
		if f, err = Open(Location{disk, md.Internal, sizeBeforeMove}); err != nil {
			return fmt.Errorf("neither place has meta data: %w", err)
		}
		if f, err = f.Move(uint64(disk.Size)); err != nil {
			return err
		}
	}
	if _, err := f.ApplyAL(); err != nil {
		return err
	}
	if _, err := f.ReplayAL(); err != nil {
		return err
	}
	b, err := f.LoadBitmap()
	if err != nil {
		return err
	}
	for slot := range b.Slots() {
		if lost := b.Set(slot, 0, 3) + b.Set(slot, b.Bits()-70, b.Bits()); lost != 0 {
			return fmt.Errorf("slot %d has lost %d bits", slot, lost)
		}
	}
	if f.Super.CurrentUUID != 0xc0ffee {
		return fmt.Errorf("the current UUID is %x", f.Super.CurrentUUID)
	}
	return nil
}

// A move may end at any write or flush, also where the new meta data overlap the old ones.
func TestInterruptedMove(t *testing.T) {
	faults := map[string]func(*mdtest.Image, int) Device{
		"the process dies": func(disk *mdtest.Image, n int) Device { return &dying{disk, n} },
		"the cache is lost": func(disk *mdtest.Image, n int) Device {
			return &torn{Image: disk, syncs: n + 1, keep: func(int) bool { return false }}
		},
		"writes are torn": func(disk *mdtest.Image, n int) Device {
			return &torn{Image: disk, syncs: n + 1, keep: func(sector int) bool { return sector%2 == 0 }}
		},
	}
	for name, fault := range faults {
		for _, version := range []md.Version{md.V08, md.V09} {
			for _, growth := range []int64{4 << 10, 32 << 10, 40 << 10, 64 << 10, 132 << 10, 136 << 10, 1 << 20} {
				for n, isDone := 0, false; !isDone; n++ {
					disk := markedDisk(t, version)
					disk.Size += growth
					_, err := open(t, Location{fault(disk, n), md.Internal, sizeBeforeMove}).Move(uint64(disk.Size))
					if err != nil && !errors.Is(err, errBroken) {
						t.Fatal(err)
					}
					isDone = err == nil
					if err := checkAttach(disk); err != nil {
						t.Errorf("%s at step %d, version %v, grown by %d bytes: %v", name, n, version, growth, err)
					}
				}
			}
		}
	}
}

// The device grows again after an interrupted move, so only the old superblock can be found.
func TestGrowthAfterAnInterruptedMove(t *testing.T) {
	for n := 0; ; n++ {
		disk := markedDisk(t, md.V09)
		disk.Size += 32 << 10
		if _, err := open(t, Location{&dying{disk, n}, md.Internal, sizeBeforeMove}).Move(uint64(disk.Size)); !errors.Is(err, errBroken) {
			t.Fatalf("the move has ended with %v, and has left the old superblock", err)
		}
		if _, err := Open(Location{disk, md.Internal, sizeBeforeMove}); err != nil {
			return // From this step on, an attach is refused.
		}
		disk.Size += 1 << 20
		if err := checkAttach(disk); err != nil {
			t.Errorf("at step %d: %v", n, err)
		}
	}
}

// One more sector needs a larger bitmap, and the superblock stays where it is.
func TestMoveKeepsTheLastBlockOfData(t *testing.T) {
	disk := markedDisk(t, md.V08)
	f := open(t, Location{disk, md.Internal, sizeBeforeMove})
	f.Super.EffectiveSize = f.Layout.MaxData
	last, data := int64(f.Layout.MaxData.Bytes())-md.BlockSize, bytes.Repeat([]byte{7}, md.BlockSize)
	if _, err := disk.WriteAt(data, last); err != nil {
		t.Fatal(err)
	}
	for _, growth := range []int64{512, 1 << 20} {
		disk.Size += growth
		if _, err := f.Move(uint64(disk.Size)); (err != nil) != (growth == 512) {
			t.Errorf("after %d more bytes the move has ended with %v", growth, err)
		}
		got := make([]byte, len(data))
		if _, err := disk.ReadAt(got, last); err != nil || !bytes.Equal(got, data) {
			t.Fatalf("after %d more bytes the last block has changed (%v)", growth, err)
		}
	}
}
