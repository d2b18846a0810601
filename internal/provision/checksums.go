package provision

import (
	"fmt"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file decides which new disks get checksums. They never make a disk too small, so no refusal depends on them.

// largestSectorWithSums is the size of the block that one checksum covers.
const largestSectorWithSums = 4096

// sumsWish asks for checksums on a new disk. A disk that lacks the room gets them when it has grown.
type sumsWish struct {
	Needs     uint64 `json:"Needs"`     // The bytes that the checksums have to leave for the volume.
	KeepsData bool   `json:"KeepsData"` // The disk has data that stay, and whose checksums have to be learnt.
}

// sumsFor returns the wish for a disk whose volume needs so many bytes, or nil if it is to have no checksums.
func (s *Spec) sumsFor(data, meta *diskFacts, needs uint64) *sumsWish {
	if s.DeclinesSums || data == nil || meta != nil || data.Sector > largestSectorWithSums {
		return nil
	}
	return &sumsWish{Needs: needs}
}

// sumsOf returns the wish for the disk of a node.
func (p *plan) sumsOf(m *member) *sumsWish {
	w := p.spec.sumsFor(m.Disk, m.MetaDisk, max(uint64(p.stored.Size), p.keptBytes()))
	if w == nil {
		return nil
	}
	w.KeepsData = m.node.Keep
	for _, o := range p.spec.Options {
		if o.Option.Name != "size" {
			continue
		}
		if sectors, err := o.Option.Number(o.Value); err == nil && uint64(sectors)<<9 <= p.usable(m) {
			w.Needs = max(w.Needs, uint64(sectors)<<9)
		}
	}
	return w
}

// roomBeside returns the bytes that checksums leave for data beside meta data of a shape. It returns 0 if the disk goes
// without them. w may be nil.
func (w *sumsWish) roomBeside(shape md.Shape) uint64 {
	l, err := shape.Layout()
	if w == nil || err != nil {
		return 0
	}
	if area, fits := mdfile.SumsArea(md.V09, l, mdfile.Needs{Used: unit.SectorsOf(w.Needs)}); fits {
		return area.Start
	}
	return 0
}

// sumsStep is the line of a plan about the checksums of a new disk.
func (s *Spec) sumsStep(disk string, w *sumsWish, shape md.Shape) string {
	switch {
	case s.DeclinesSums:
		return disk + " gets no checksums."
	case w == nil:
		return disk + " gets no checksums. They need the meta data on the same disk, and sectors of at most 4 KiB."
	case w.roomBeside(shape) != 0:
		return disk + " gets checksums, by which it notices a block that has changed silently."
	}
	enough, err := mdfile.CapacityForSums(shape, unit.SectorsOf(w.Needs))
	if err != nil || enough == shape.Capacity {
		return disk + " is too small for checksums."
	}
	return fmt.Sprintf("%s gets no checksums, because the volume needs their room. With %d KiB more it would have them.", disk, (enough-shape.Capacity)>>10)
}
