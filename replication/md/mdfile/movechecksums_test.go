package mdfile

import (
	"bytes"
	"errors"
	"testing"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// Wherever the power fails, an attach either finds the checksums whole at their place, or draws a new epoch.
func TestInterruptedMoveOfChecksums(t *testing.T) {
	const grown = sumsDisk + 64<<10
	pages := bytes.Repeat([]byte("three pages "), checksum.BlockBytes/4)
	prepare := func() *File {
		d := newWithSums(t)
		d.edit(func(f *File) { f.Super.EffectiveSize = unit.SectorsOf(sumsDisk / 2) })
		f := d.open()
		return d.must(f, f.put(pages, sumsStart+checksum.BlockBytes))
	}
	for name, change := range map[string]func(*File) (*File, error){
		"grow":           func(f *File) (*File, error) { return f.Move(grown) },
		"slots":          func(f *File) (*File, error) { return f.AddSlots(7, sumsDisk) },
		"slots and grow": func(f *File) (*File, error) { return f.AddSlots(7, grown) },
	} {
		t.Run(name, func(t *testing.T) {
			interruptEverywhere(t, prepare, func(p Place) error {
				f, err := Open(p)
				if err == nil {
					_, err = change(f)
				}
				return err
			}, func(p Place, isDone bool) error {
				f, err := Open(Place{p.Device, md.Internal, grown})
				if err != nil {
					f, err = Open(p)
				}
				if err != nil {
					return err
				}
				plan, err := f.PlanSums(99)
				switch {
				case err != nil:
					return err
				case (plan == nil || plan.IsNew) && isDone:
					return errors.New("the checksums are lost")
				case plan == nil || plan.IsNew: // A torn superblock has no epoch.
					return nil
				}
				found := make([]byte, len(pages))
				if _, err := p.Device.ReadAt(found, int64(plan.Start+checksum.BlockBytes)); err != nil || !bytes.Equal(found, pages) {
					return errors.Join(err, errors.New("the epoch vouches for other pages"))
				}
				return nil
			})
		})
	}
}
