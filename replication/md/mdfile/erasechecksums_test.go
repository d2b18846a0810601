package mdfile

import (
	"bytes"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// A volume may have grown over the checksums under another program without ever writing to the block of their label. So a
// label and a size that was typed or restored do not show that the area is free of data.
func TestChecksumsAreErasedOnlyWhereNoDataCanBe(t *testing.T) {
	const small, whole = sumsStart / unit.SectorSize, (sumsDisk - 40<<10) / unit.SectorSize
	erase := func(d *withSums) { f := d.open(); d.must(f, f.EraseSums(f.Super.EffectiveSize)) }
	grow := func(d *withSums) { d.edit(func(f *File) { f.Super.Seal, f.Super.EffectiveSize = md.NoSeal, whole }) }
	typed := func(d *withSums, seal md.Seal) md.Superblock {
		sb := d.fresh()
		sb.EffectiveSize, sb.Seal = small, seal
		return sb
	}
	restoreOlderDump := func(d *withSums) *File {
		img, err := d.open().Image()
		d.must(d.open(), err)
		grow(d)
		img.Super.Seal = md.NoSeal // A dump has none.
		f, _, err := img.Restore(d.place)
		return d.must(f, err)
	}
	for _, c := range []struct {
		name                  string
		act                   func(*withSums)
		keepsArea, keepsLabel bool
	}{
		{"the disk gives them up", erase, false, false},
		{"that was interrupted", func(d *withSums) { d.edit(func(f *File) { f.Super.Seal = md.SealWanted }); erase(d) }, false, false},
		{"the volume has grown over them", func(d *withSums) { grow(d); erase(d) }, true, true},
		{"an older dump is restored", func(d *withSums) { restoreOlderDump(d); erase(d) }, true, false},
		{"an older dump is restored and converted", func(d *withSums) {
			f := restoreOlderDump(d)
			sb, err := f.Super.ToV08(0, true)
			d.must(f, err)
			d.must(f.Rewrite(sb, false))
		}, true, false},
		{"new meta data decline them", func(d *withSums) { grow(d); d.must(Create(d.place, typed(d, md.SealDeclined))) }, true, false},
		{"new meta data find a file system there", func(d *withSums) {
			grow(d)
			d.must(CreateWithSums(d.place, typed(d, md.NoSeal), whole, false, 9))
		}, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newWithSums(t)
			content, got := bytes.Repeat([]byte{0xda}, md.BlockSize), make([]byte, md.BlockSize)
			d.edit(func(f *File) {
				f.Super.EffectiveSize = small
				d.must(f, f.put(content, sumsStart))
			})
			c.act(d)
			if _, err := d.place.Device.ReadAt(got, sumsStart); err != nil {
				t.Fatal(err)
			}
			_, _, hasLabel := d.open().label(0)
			if isKept := bytes.Equal(got, content); isKept != c.keepsArea || hasLabel != c.keepsLabel {
				t.Errorf("the area is kept: %v, and the label: %v", isKept, hasLabel)
			}
		})
	}
}
