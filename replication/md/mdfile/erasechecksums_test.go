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
	const small, whole = checksumsStart / unit.SectorSize, (checksumsDisk - 40<<10) / unit.SectorSize
	erase := func(d *withChecksums) { f := d.open(); d.must(f, f.EraseChecksums(f.Super.EffectiveSize)) }
	grow := func(d *withChecksums) {
		d.edit(func(f *File) { f.Super.ChecksumEpoch, f.Super.EffectiveSize = md.NoChecksumEpoch, whole })
	}
	typed := func(d *withChecksums, epoch md.ChecksumEpoch) md.Superblock {
		sb := d.fresh()
		sb.EffectiveSize, sb.ChecksumEpoch = small, epoch
		return sb
	}
	restoreOlderDump := func(d *withChecksums) *File {
		img, err := d.open().Image()
		d.must(d.open(), err)
		grow(d)
		img.Super.ChecksumEpoch = md.NoChecksumEpoch // A dump has none.
		f, _, err := img.Restore(d.place)
		return d.must(f, err)
	}
	for _, c := range []struct {
		name                  string
		act                   func(*withChecksums)
		keepsArea, keepsLabel bool
	}{
		{"the disk gives them up", erase, false, false},
		{"that was interrupted", func(d *withChecksums) { d.edit(func(f *File) { f.Super.ChecksumEpoch = md.ChecksumsWanted }); erase(d) }, false, false},
		{"the volume has grown over them", func(d *withChecksums) { grow(d); erase(d) }, true, true},
		{"an older dump is restored", func(d *withChecksums) { restoreOlderDump(d); erase(d) }, true, false},
		{"an older dump is restored and converted", func(d *withChecksums) {
			f := restoreOlderDump(d)
			sb, err := f.Super.ToV08(0, true)
			d.must(f, err)
			d.must(f.Rewrite(sb, false))
		}, true, false},
		{"new meta data decline them", func(d *withChecksums) { grow(d); d.must(Create(d.place, typed(d, md.ChecksumsDeclined))) }, true, false},
		{"new meta data find a file system there", func(d *withChecksums) {
			grow(d)
			d.must(CreateWithChecksums(d.place, typed(d, md.NoChecksumEpoch), whole, false, 9))
		}, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newWithChecksums(t)
			content, got := bytes.Repeat([]byte{0xda}, md.BlockSize), make([]byte, md.BlockSize)
			d.edit(func(f *File) {
				f.Super.EffectiveSize = small
				d.must(f, f.put(content, checksumsStart))
			})
			c.act(d)
			if _, err := d.place.Device.ReadAt(got, checksumsStart); err != nil {
				t.Fatal(err)
			}
			_, _, hasLabel := d.open().label(0)
			if isKept := bytes.Equal(got, content); isKept != c.keepsArea || hasLabel != c.keepsLabel {
				t.Errorf("the area is kept: %v, and the label: %v", isKept, hasLabel)
			}
		})
	}
}
