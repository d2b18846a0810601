package mdfile

import (
	"errors"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
)

// interruptEverywhere runs change on a disk from prepare, and interrupts it at each write and at each flush. A flush
// keeps each combination of the three sectors that a superblock uses. check then gets the disk.
func interruptEverywhere(t *testing.T, prepare func() *File, change func(Location) error, check func(p Location, isDone bool) error) {
	t.Helper()
	for kept := -1; kept < 8; kept++ {
		for n, isDone := 0, false; !isDone; n++ {
			p := prepare().Location
			faulty, disk := p, p.Device.(*mdtest.Image)
			faulty.Device = &dying{disk, n}
			if kept >= 0 {
				faulty.Device = &torn{Image: disk, syncs: n + 1, keep: func(sector int) bool { return kept>>(sector%3)&1 != 0 }}
			}
			err := change(faulty)
			if isDone = err == nil; !isDone && !errors.Is(err, errBroken) {
				t.Fatal(err)
			}
			if err := check(p, isDone); err != nil {
				t.Errorf("step %d, pattern %d: %v", n, kept, err)
				return
			}
		}
	}
}

// farPeer is a node whose record is not in the first sector of the superblock.
const farPeer = 20

// withMarkedPeer returns meta data in which only the slot of farPeer has a bit set.
func withMarkedPeer(t *testing.T, version md.Version, slots uint32) *File {
	const size = 64 << 20
	sb, err := md.New(version, md.DefaultShape(md.Internal, size, slots))
	if err != nil {
		t.Fatal(err)
	}
	sb.EffectiveSize, sb.CurrentUUID = sectors(size)-sectors(uint64(sb.MDSize)*512), 0xc0ffee
	if version == md.V09 {
		sb.Peers[farPeer].BitmapIndex = 0
	}
	f, _, err := (&Image{Super: sb, Bitmaps: append([]Slot{{{1, 1}}}, make([]Slot, slots-1)...)}).Restore(Location{mdtest.NewImage(size), md.Internal, size})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// checkMark checks that an attach finds the bit of withMarkedPeer.
func checkMark(f *File) error {
	if _, err := f.ApplyAL(); err != nil {
		return err
	}
	b, err := f.LoadBitmap()
	if err == nil && !b.Test(0, 0) {
		return errors.New("the peer has lost its bit")
	}
	return err
}

// As long as the old generation can be attached, it has its bits and its data.
func TestInterruptedOverwrite(t *testing.T) {
	for name, c := range map[string]struct {
		version  md.Version
		slots    uint32
		restores bool
	}{
		"create over v08": {md.V08, 1, false}, "create over v09": {md.V09, 1, false},
		"restore over v08": {md.V08, 1, true}, "restore over v09": {md.V09, 1, true},
		"restore over data": {md.V09, 31, true},
	} {
		t.Run(name, func(t *testing.T) {
			img := Image{Super: withMarkedPeer(t, md.V09, c.slots).Super, Bitmaps: make([]Slot, c.slots)}
			img.Super.CurrentUUID = 0xbee0
			sawVoid := false
			interruptEverywhere(t, func() *File { return withMarkedPeer(t, c.version, 1) }, func(p Location) (err error) {
				if c.restores {
					_, _, err = img.Restore(p)
				} else {
					_, err = Create(p, img.Super)
				}
				return err
			}, func(p Location, isDone bool) error {
				f, err := Open(p)
				switch {
				case err != nil && isDone:
					return err
				case err != nil, f.Super == img.Super:
					return nil
				}
				sawVoid = sawVoid || f.Super.BitmapIsVoid()
				return checkMark(f)
			})
			if want := c.slots == 1; sawVoid != want {
				t.Errorf("the old UUIDs were kept with a void bitmap: %v, want %v", sawVoid, want)
			}
		})
	}
}

func TestInterruptedForgetPeer(t *testing.T) {
	interruptEverywhere(t, func() *File { return withMarkedPeer(t, md.V09, 2) },
		func(p Location) error { return open(t, p).ForgetPeer(farPeer) },
		func(p Location, _ bool) error {
			if f := open(t, p); f.Super.SlotTaken(0) {
				return checkMark(f)
			}
			return nil
		})
}

func TestInterruptedConversion(t *testing.T) {
	for _, pair := range [][2]md.Version{{md.V08, md.V09}, {md.V09, md.V08}} {
		from, to := withMarkedPeer(t, pair[0], 1).Super, withMarkedPeer(t, pair[1], 1).Super
		interruptEverywhere(t, func() *File { return withMarkedPeer(t, from.Version, 1) }, func(p Location) error {
			f := open(t, p)
			f.Super = to
			return f.StoreConverted()
		}, func(p Location, isDone bool) error {
			f, err := Open(p)
			if err == nil && f.Super != to && (isDone || f.Super != from) {
				return errors.New("the superblock is neither the old nor the new one")
			}
			return err
		})
	}
}
