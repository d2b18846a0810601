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
	const grown = checksumsDisk + 64<<10
	pages := bytes.Repeat([]byte("three pages "), checksum.BlockBytes/4)
	prepare := func() *File {
		d := newWithChecksums(t)
		d.edit(func(f *File) { f.Super.EffectiveSize = unit.SectorsOf(checksumsDisk / 2) })
		f := d.open()
		return d.must(f, f.put(pages, checksumsStart+checksum.BlockBytes))
	}
	for name, change := range map[string]func(*File) (*File, error){
		"grow":           func(f *File) (*File, error) { return f.Move(grown) },
		"slots":          func(f *File) (*File, error) { return f.AddSlots(7, checksumsDisk) },
		"slots and grow": func(f *File) (*File, error) { return f.AddSlots(7, grown) },
	} {
		t.Run(name, func(t *testing.T) {
			interruptEverywhere(t, prepare, func(p Location) error {
				f, err := Open(p)
				if err == nil {
					_, err = change(f)
				}
				return err
			}, func(p Location, isDone bool) error {
				f, err := Open(Location{p.Device, md.Internal, grown})
				if err != nil {
					f, err = Open(p)
				}
				if err != nil {
					return err
				}
				plan, err := f.PlanChecksums(99)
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
