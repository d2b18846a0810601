package mdfile

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
	"github.com/urbd/urbd/replication/unit"
)

// slotCase is meta data that are to get more slots.
type slotCase struct {
	name          string
	placement     md.Placement
	before, after uint64 // bytes of the device
	data          uint64 // agreed size, bytes
	from, to      uint32
	day0          bool // records without a slot have a bitmap UUID
}

var slotCases = []slotCase{
	{"grown disk", md.Internal, 256 << 20, 257 << 20, 255<<20 + 4096, 1, 2, false},
	{"grown disk with a free slot", md.Internal, 256 << 20, 260 << 20, 255 << 20, 2, 7, true},
	{"room before the meta data", md.Internal, 256 << 20, 256 << 20, 255<<20 + 4096, 1, 3, false},
	{"room before the meta data, day 0", md.Internal, 256 << 20, 256 << 20, 255 << 20, 1, 2, true},
	{"external", md.FlexExternal, 1 << 20, 1 << 20, 300 << 20, 2, 3, true},
	{"indexed", 1, 256 << 20, 256 << 20, 300 << 20, 1, 4, false},
}

var lastBlock = bytes.Repeat([]byte("data"), 1024)

// build writes the meta data of c, in which node 1 owns slot 0.
func (c slotCase) build(t *testing.T) (*mdtest.Image, *File, *bitmap.Bitmap) {
	t.Helper()
	disk := mdtest.NewImage(int64(c.after))
	sb, err := md.New(md.V09, md.DefaultShape(c.placement, c.before, c.from))
	if err != nil {
		t.Fatal(err)
	}
	sb.NodeID, sb.CurrentUUID, sb.EffectiveSize = 0, 0x1110, unit.SectorsOf(c.data)
	sb.Flags |= md.Consistent | md.WasUpToDate
	sb.Peers[1] = md.Peer{BitmapUUID: 0x2220, Flags: md.PeerDeviceSeen}
	sb.History[31] = 0x3330
	if c.day0 {
		sb.Peers[30].BitmapUUID = 0x4440
	}
	f, err := Create(Location{disk, c.placement, c.before}, sb)
	if err != nil {
		t.Fatal(err)
	}
	bits := loadBits(t, f)
	rnd := rand.New(rand.NewPCG(1, 2))
	for slot := range bits.Slots() {
		for range 200 {
			first := unit.Bit(rnd.Uint64N(uint64(bits.Bits()) - 40))
			bits.Set(slot, first, first+unit.Bit(rnd.IntN(40)))
		}
		bits.Set(slot, bits.Bits()-1, bits.Bits())
	}
	if err := f.StoreBitmap(bits); err != nil {
		t.Fatal(err)
	}
	if f.internal() {
		if _, err := disk.WriteAt(lastBlock, int64(c.data)-4096); err != nil {
			t.Fatal(err)
		}
	}
	return disk, f, bits
}

func loadBits(t *testing.T, f *File) *bitmap.Bitmap {
	t.Helper()
	b, err := f.LoadBitmap()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// find looks at the end of the device and then at its old end, as the tools do.
func (c slotCase) find(t *testing.T, disk Device) *File {
	t.Helper()
	f, err := Open(Location{disk, c.placement, c.after})
	if bad, ok := errors.AsType[*md.Error](err); ok && bad.Problem == md.NoSignature {
		f, err = Open(Location{disk, c.placement, c.before})
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// check compares f with the meta data as they were. Unless exact, f may have further bits.
func (c slotCase) check(t *testing.T, disk *mdtest.Image, f, was *File, bits *bitmap.Bitmap, exact bool) {
	t.Helper()
	want := was.Super
	want.MaxPeers = f.Super.MaxPeers
	want.SetLayout(f.Layout)
	if f.Super != want {
		t.Fatalf("the superblock is\n%+v, want\n%+v", f.Super, want)
	}
	if _, err := f.ReplayAL(); err != nil {
		t.Fatal(err)
	}
	if f.internal() && !bytes.Equal(disk.At(int64(c.data)-4096, 4096), lastBlock) {
		t.Fatal("the last block of the data was overwritten")
	}
	got := loadBits(t, f)
	for slot := range got.Slots() {
		if slot >= int(c.from) && !c.day0 && !exact {
			break // Nobody trusts these slots.
		}
		for bit := range got.Bits() {
			must := slot > 0 && c.from == 1 || bits.Test(min(slot, int(c.from)-1), bit)
			if has := got.Test(slot, bit); has != must && (exact || must) {
				t.Fatalf("slot %d, bit %d is %v", slot, bit, has)
			}
		}
	}
}

// cutting is a disk with a volatile cache whose power fails after some writes and syncs. It
// then keeps those sectors of the unsynced writes that survives names.
type cutting struct {
	*mdtest.Image
	steps    int
	survives func(sector int64) bool
	undo     []func()
}

func (d *cutting) step() error {
	d.steps--
	if d.steps >= 0 {
		return nil
	}
	for ; len(d.undo) > 0; d.undo = d.undo[:len(d.undo)-1] {
		d.undo[len(d.undo)-1]()
	}
	return errBroken
}

func (d *cutting) WriteAt(p []byte, off int64) (int, error) {
	if err := d.step(); err != nil {
		return 0, err
	}
	for at := off; at < off+int64(len(p)); at += unit.SectorSize {
		if old := d.At(at, unit.SectorSize); !d.survives(at / unit.SectorSize) {
			d.undo = append(d.undo, func() { _, _ = d.Image.WriteAt(old, at) })
		}
	}
	return d.Image.WriteAt(p, off)
}

func (d *cutting) Sync() error {
	if err := d.step(); err != nil {
		return err
	}
	d.undo = nil
	return nil
}

// The power fails before each write and each sync, with several ways to tear what is not stable.
func TestAddSlots_PowerCuts(t *testing.T) {
	tears := []func(sector int64) bool{
		func(int64) bool { return true },
		func(int64) bool { return false },
		func(s int64) bool { return s%8 == 0 },
		func(s int64) bool { return s%8 != 0 },
		func(s int64) bool { return s/8%2 == 0 },
		func(s int64) bool { return s/8%2 == 1 },
	}
	for _, c := range slotCases {
		for n, survives := range tears {
			t.Run(fmt.Sprint(c.name, "/", n), func(t *testing.T) {
				for steps := 0; !c.cutAfter(t, steps, survives); steps++ {
				}
			})
		}
	}
}

// cutAfter runs AddSlots with one power cut, and reports whether it ended before the cut.
func (c slotCase) cutAfter(t *testing.T, steps int, survives func(int64) bool) (finished bool) {
	disk, was, bits := c.build(t)
	_, err := c.find(t, &cutting{Image: disk, steps: steps, survives: survives}).AddSlots(c.to, c.after)
	if err != nil && !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	finished = err == nil
	exact := finished || c.after > c.before
	f := c.find(t, disk)
	c.check(t, disk, f, was, bits, exact)
	if !finished && f.Super.MaxPeers == c.from {
		if _, err := f.AddSlots(c.to, c.after); err != nil {
			t.Fatalf("repeated after %d steps: %v", steps, err)
		}
		f = c.find(t, disk)
		c.check(t, disk, f, was, bits, exact)
	}
	if f.Super.MaxPeers != c.to {
		t.Fatalf("%d slots after %d steps", f.Super.MaxPeers, steps)
	}
	return finished
}

// A refusal writes nothing, and names exactly the growth that is enough.
func TestAddSlots_NoRoom(t *testing.T) {
	for _, c := range []slotCase{
		{"full disk", md.Internal, 256 << 20, 300 << 20, 256<<20 - 44<<10, 1, 3, false},
		{"never attached", md.Internal, 256 << 20, 300 << 20, 0, 1, 3, false},
		{"external", md.FlexExternal, 68 << 10, 1 << 20, 1 << 30, 1, 3, false},
	} {
		disk := mdtest.NewImage(int64(c.after))
		sb, err := md.New(md.V09, md.DefaultShape(c.placement, c.before, c.from))
		if err != nil {
			t.Fatal(err)
		}
		sb.EffectiveSize = unit.SectorsOf(c.data)
		f, err := Create(Location{disk, c.placement, c.before}, sb)
		if err != nil {
			t.Fatal(err)
		}
		f.Device = &cutting{Image: disk} // Every write fails.
		_, err = f.AddSlots(c.to, c.before)
		room, ok := errors.AsType[*NoRoomError](err)
		if !ok {
			t.Fatalf("%s: %v", c.name, err)
		}
		_, err = f.AddSlots(c.to, c.before+room.Missing-4096)
		if again, ok := errors.AsType[*NoRoomError](err); !ok || again.Missing != 4096 {
			t.Errorf("%s, with a block less than %d bytes more: %v", c.name, room.Missing, err)
		}
		f.Device = disk
		if _, err := f.AddSlots(c.to, c.before+room.Missing); err != nil {
			t.Errorf("%s, with %d bytes more: %v", c.name, room.Missing, err)
		}
	}
}
