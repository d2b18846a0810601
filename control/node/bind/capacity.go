package bind

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// Capacity measures the devices again, and works out where the meta data belong on them if the activity
// log has the layout ring. A disk that wants checksums keeps room for them, unless the volume needs it.
// If the volume can grow, Capacity also checks that there is memory for the larger bitmap.
//
// An error comes from package md, or wraps an errno.
func (b *Backing) Capacity(ring actlog.Ring, needs mdfile.Needs) (*replication.Capacity, error) {
	if err := b.Data.Refresh(); err != nil {
		return nil, err
	}
	if err := b.Meta.Refresh(); err != nil {
		return nil, &MetaError{err}
	}
	shape := b.MD.Super.Shape(b.location.Placement, uint64(b.Meta.Size()))
	shape.Ring = ring
	l, err := shape.Layout()
	if err != nil {
		return nil, err
	}
	k := &replication.Capacity{Layout: l, Ring: ring, MaxSize: b.usable(l)}
	if area, fits := b.RoomForChecksums(l, needs); fits {
		k.MaxSize = unit.SectorsOf(area.Start)
	}
	if unit.BitsFor(k.MaxSize) > unit.BitsFor(needs.Used) {
		err = b.provideForBitmap(k.MaxSize)
	}
	return k, err
}

// Adopt notes that the core has moved the meta data to the layout of k.
func (b *Backing) Adopt(k *replication.Capacity) {
	b.MD.Layout, b.MD.Super.Ring = k.Layout, k.Ring
	b.MD.Capacity = uint64(b.Meta.Size())
	b.MD.Super.SetLayout(k.Layout)
}

// usable returns how large the data area can be if the meta data have the layout l.
func (b *Backing) usable(l md.Layout) unit.Sector {
	if b.Data == b.Meta {
		return l.MaxData
	}
	return min(l.MaxData, unit.SectorsOf(uint64(b.Data.Size())))
}
