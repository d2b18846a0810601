package mdfile

import (
	"errors"
	"testing"

	"github.com/urbd/urbd/replication/md/mdtest"
	"github.com/urbd/urbd/replication/unit"
)

// torn is a device without power from the n-th Sync on: of what was written
// since the one before, sectors that keep does not name are as they were.
type torn struct {
	*mdtest.Image
	syncs int
	keep  func(sector int) bool
	fresh []func()
}

func (d *torn) WriteAt(p []byte, off int64) (int, error) {
	if d.syncs == 0 {
		return 0, errBroken
	}
	for i := 0; i < len(p); i += unit.SectorSize {
		old, at := make([]byte, unit.SectorSize), off+int64(i)
		if _, err := d.ReadAt(old, at); err != nil {
			return 0, err
		}
		if !d.keep(i / unit.SectorSize) {
			d.fresh = append(d.fresh, func() { _, _ = d.Image.WriteAt(old, at) })
		}
	}
	return d.Image.WriteAt(p, off)
}

func (d *torn) Sync() error {
	d.syncs--
	if d.syncs > 0 {
		d.fresh = d.fresh[:0]
		return nil
	}
	for i := range d.fresh {
		d.fresh[len(d.fresh)-1-i]()
	}
	d.fresh = nil
	d.syncs = 0
	return errBroken
}

// TestApplyALTorn: apply-al can be repeated when the power failed meanwhile and
// blocks are torn. A ring of which all but one block was initialised and that
// one torn was refused for good.
func TestApplyALTorn(t *testing.T) {
	patterns := []func(int) bool{
		func(i int) bool { return i == 0 },
		func(i int) bool { return i > 0 },
		func(i int) bool { return i < 4 },
		func(int) bool { return false },
		func(int) bool { return true },
	}
	for _, name := range []string{"v09-int-512m-p3-kernel-primary"} {
		for k, keep := range patterns {
			for n := 1; ; n++ {
				p := place(t, name)
				disk := &torn{Image: p.Device.(*mdtest.Image), syncs: n, keep: keep}
				p.Device = disk
				_, err := open(t, p).ApplyAL()
				if err == nil {
					break
				}
				if !errors.Is(err, errBroken) {
					t.Fatal(err)
				}
				disk.syncs = 1 << 30
				f, err := Open(p)
				if err != nil {
					t.Fatalf("pattern %d, %d syncs: %v", k, n, err)
				}
				if _, err := f.ApplyAL(); err != nil {
					t.Fatalf("pattern %d, %d syncs: %v", k, n, err)
				}
			}
		}
	}
}
