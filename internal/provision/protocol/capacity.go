package protocol

import (
	"cmp"
	"fmt"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// ChecksumRequest asks for checksums on a new disk. A disk that lacks the room gets them when it has grown.
type ChecksumRequest struct {
	Needs     uint64 `json:"Needs"`     // The bytes that the checksums have to leave for the volume.
	KeepsData bool   `json:"KeepsData"` // The disk has data that stay, whose checksums have to be computed.
}

// DataCapacity returns the bytes that checksums leave for data beside meta data of a shape. It returns 0 if the disk goes
// without them. w may be nil.
func (w *ChecksumRequest) DataCapacity(shape md.Shape) uint64 {
	l, err := shape.Layout()
	if w == nil || err != nil {
		return 0
	}
	if area, fits := mdfile.ChecksumsArea(md.V09, l, mdfile.Needs{Used: unit.SectorsOf(w.Needs)}); fits {
		return area.Start
	}
	return 0
}

// DiskLayout has what decides the capacity of one node's disk.
type DiskLayout struct {
	Data, Meta *DiskFacts // Meta is nil for internal meta data.
	Slots      uint32
	Need       uint64           // If it is not 0, the bitmap is made as coarse as it takes to leave so many bytes.
	Checksums  *ChecksumRequest // It is nil for a disk that is to have no checksums.
}

func (d *DiskLayout) Shape() md.Shape {
	if d.Meta != nil {
		return md.DefaultShape(md.FlexExternal, d.Meta.Size, d.Slots)
	}
	return FitShape(md.DefaultShape(md.Internal, d.Data.Size, d.Slots), d.Need)
}

// MaxCapacity returns the most bytes that the disk has for the volume. It gives its checksums up for them.
func (d *DiskLayout) MaxCapacity() uint64 { return min(d.Data.Size, DataCapacity(d.Shape())) }

// Capacity returns the bytes to which the volume may grow on the disk.
func (d *DiskLayout) Capacity() uint64 {
	return cmp.Or(d.Checksums.DataCapacity(d.Shape()), d.MaxCapacity())
}

// InUseError refuses a disk that something else has claimed.
func InUseError(path string) error {
	return fmt.Errorf("%s is in use: it or one of its partitions is mounted, or held by LVM, RAID or another program. 'lsblk %[1]s' shows that. Release it, or choose another disk", path)
}

// coarsestBit is the most bytes that the format allows for a bit.
const coarsestBit = 1 << 20

// FitShape returns the finest shape, from s on, that leaves need bytes for data. If none does, it returns the coarsest.
func FitShape(s md.Shape, need uint64) md.Shape {
	for s.Placement == md.Internal && DataCapacity(s) < need && s.BytesPerBit < coarsestBit {
		s.BytesPerBit *= 2
	}
	return s
}

// DataCapacity returns the bytes for data beside meta data of a shape, or 0 if the shape is not valid.
func DataCapacity(s md.Shape) uint64 {
	l, err := s.Layout()
	if err != nil {
		return 0
	}
	return l.MaxData.Bytes()
}
