package mdfile

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdtest"
	"github.com/urbd/urbd/replication/unit"
)

const (
	checksumsDisk  = 64 << 20
	checksumsStart = checksumsDisk - 40<<10 - 18*4096 // What meta data with one slot and checksums leave of it.
	firstEpoch     = 1<<63 | 7
)

// withChecksums is a disk of checksumsDisk bytes, on a device that can grow.
type withChecksums struct {
	*testing.T
	place Location
}

func (d *withChecksums) must(f *File, err error) *File {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
	d.place = f.Location
	return f
}

func (d *withChecksums) open() *File { return d.must(Open(d.place)) }

func (d *withChecksums) fresh() md.Superblock {
	sb, err := md.New(md.V09, md.DefaultShape(md.Internal, checksumsDisk, 1))
	if err != nil {
		d.Fatal(err)
	}
	return sb
}

func (d *withChecksums) edit(change func(*File)) {
	f := d.open()
	change(f)
	d.must(f, f.Store())
}

func newWithChecksums(t *testing.T) *withChecksums {
	d := &withChecksums{t, Location{Device: mdtest.NewImage(2 * checksumsDisk), Placement: md.Internal, Capacity: checksumsDisk}}
	d.must(CreateWithChecksums(d.place, d.fresh(), 0, true, firstEpoch))
	return d
}

func TestWhatAnAttachMakesOfChecksums(t *testing.T) {
	const kept, moved, anew, wanted, none = "kept", "moved", "anew", "wanted", "none"
	whole := unit.SectorsOf(checksumsDisk - 40<<10)
	foreign := func(d *withChecksums) { d.edit(func(f *File) { f.Super.ChecksumEpoch = md.NoChecksumEpoch }) }
	filled := func(d *withChecksums) { d.edit(func(f *File) { f.Super.EffectiveSize = whole }) }
	grown := func(d *withChecksums) { d.must(d.open().Move(checksumsDisk + 1<<20)) }
	for _, c := range []struct {
		name  string
		since func(*withChecksums)
		asked unit.Sector
		want  string
	}{
		{"nothing", func(*withChecksums) {}, 0, kept},
		{"a tool has changed the generation", func(d *withChecksums) { d.edit(func(f *File) { f.Super.CurrentUUID = 8 }) }, 0, kept},
		{"another program has attached it", foreign, 0, anew},
		{"another program has grown the volume", func(d *withChecksums) { foreign(d); filled(d) }, 0, none},
		{"another program has made meta data", func(d *withChecksums) { d.edit(func(f *File) { f.Super = d.fresh() }) }, 0, none},
		{"the label is lost", func(d *withChecksums) { f := d.open(); d.must(f, f.EraseChecksums(0)) }, 0, anew},
		{"they were being stopped", func(d *withChecksums) { d.edit(func(f *File) { f.Super.ChecksumEpoch = md.ChecksumsWanted }) }, 0, anew},
		{"the size fits", func(*withChecksums) {}, unit.SectorsOf(checksumsStart), kept},
		{"the size needs them", func(*withChecksums) {}, unit.SectorsOf(checksumsStart) + 1, wanted},
		{"the size is too large anyway", func(*withChecksums) {}, whole + 1, kept},
		{"the disk has grown", grown, 0, moved},
		{"a full disk has grown", func(d *withChecksums) { filled(d); grown(d) }, 0, anew},
		{"more slots", func(d *withChecksums) { d.must(d.open().AddSlots(7, checksumsDisk)) }, 0, wanted},
		{"more slots on a larger disk", func(d *withChecksums) { d.must(d.open().AddSlots(7, checksumsDisk+1<<20)) }, 0, moved},
		{"more slots beside a smaller volume", func(d *withChecksums) {
			d.edit(func(f *File) { f.Super.EffectiveSize /= 2 })
			d.must(d.open().AddSlots(7, checksumsDisk))
		}, 0, moved},
		{"to v08 and back", func(d *withChecksums) {
			for _, convert := range []func(*md.Superblock) (md.Superblock, error){
				func(sb *md.Superblock) (md.Superblock, error) { return sb.ToV08(0, true) },
				func(sb *md.Superblock) (md.Superblock, error) { return sb.ToV09(1), nil },
			} {
				f := d.open()
				f.Super, _ = convert(&f.Super) // Force accepts every loss.
				d.must(f, f.StoreConverted())
			}
		}, 0, anew},
		{"plain meta data, and then a smaller volume", func(d *withChecksums) {
			d.must(Create(d.place, d.fresh()))
			d.edit(func(f *File) { f.Super.EffectiveSize = 8 })
		}, 0, none},
		{"new meta data behind data that fill the disk", func(d *withChecksums) { d.must(CreateWithChecksums(d.place, d.fresh(), whole, false, 9)) }, 0, wanted},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newWithChecksums(t)
			d.edit(func(f *File) { f.Super.EffectiveSize = unit.SectorsOf(checksumsStart) })
			c.since(d)
			plan, err := d.open().PlanChecksums(99, c.asked)
			got, stored := "something else", d.open().Super
			switch {
			case err != nil:
				t.Fatal(err)
			case plan == nil:
				got = map[md.ChecksumEpoch]string{md.NoChecksumEpoch: none, md.ChecksumsWanted: wanted}[stored.ChecksumEpoch]
			case md.ChecksumEpoch(plan.Epoch) != stored.ChecksumEpoch || plan.Area.Start < stored.EffectiveSize.Bytes():
			case plan.IsNew && plan.Epoch != firstEpoch && !plan.IsBlank:
				got = anew
			case !plan.IsNew && plan.Epoch == firstEpoch:
				got = kept
			case !plan.IsNew && plan.IsBlank:
				got = moved
			}
			if got != c.want {
				t.Errorf("got %q, want %q: %+v beside the epoch %x", got, c.want, plan, stored.ChecksumEpoch)
			}
		})
	}
}

// The label is on disks, so its place and its bytes must never change.
func TestGoldenLabel(t *testing.T) {
	d := newWithChecksums(t)
	block := make([]byte, checksum.BlockBytes)
	if _, err := d.place.Device.ReadAt(block, checksumsDisk-44<<10); err != nil {
		t.Fatal(err)
	}
	const want = "7572626473756d736cb2005d48e816db07000000000000800050ff030000000001"
	if got := hex.EncodeToString(bytes.TrimRight(block, "\x00")); got != want {
		t.Errorf("the label is %s, want %s", got, want)
	}
	if plan, err := d.open().PlanChecksums(99); err != nil || plan == nil || plan.Area.Start != checksumsStart || plan.IsNew || !plan.IsBlank {
		t.Errorf("the first attach has the plan %+v, %v", plan, err)
	}
}

func TestCapacityForChecksumsIsTheLeast(t *testing.T) {
	left := func(s md.Shape) uint64 {
		l, _ := s.Layout() // All these sizes have one.
		area, _ := ChecksumsArea(md.V09, l, Needs{})
		return area.Start
	}
	for size := uint64(4 << 20); size <= 64<<40; size = size*3/2&^(4<<20-1) + 4<<20 {
		s := md.DefaultShape(md.Internal, size, 4)
		var err error
		if s.Capacity, err = CapacityForChecksums(s, unit.SectorsOf(size)); err != nil || left(s) != size {
			t.Fatalf("a disk of %d bytes leaves %d, want %d (%v)", s.Capacity, left(s), size, err)
		}
	}
}
