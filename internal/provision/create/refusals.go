package create

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
)

// This file has the checks by which "urbdadm init" refuses a disk before it changes anything: something else uses the
// disk, or it holds data that were not given up, is too small, or has sectors that are too large. A member is a node
// with the facts that its agent has reported. The "kept" node is the one that --keep-data names.
//
// init can be run again after an interruption. A member is prepared if an earlier run has made its meta data. It is
// inUse if its disk also has data of this very resource by now, and such a disk is not checked again.

// checkDisks returns every reason for which the plan would lose data or fail.
func (p *plan) checkDisks() error {
	var all []error
	for _, m := range p.members {
		if m.Disk == nil || p.inUse(m) {
			continue
		}
		if err := cmp.Or(p.checkFree(m), p.checkContent(m), p.checkRoom(m), p.checkSector(m)); err != nil {
			all = append(all, fmt.Errorf("%s: %w", m.node.Host, err))
		}
	}
	for _, part := range p.extraVolumes {
		all = append(all, part.checkDisks())
	}
	return errors.Join(all...)
}

// checkFree refuses disks that belong to somebody else.
func (p *plan) checkFree(m *member) error {
	for _, d := range []struct {
		path  string
		facts *protocol.DiskFacts
	}{{m.node.Disk, m.Disk}, {m.node.MetaDisk, m.MetaDisk}} {
		switch {
		case d.facts == nil || p.prepared(m):
		case d.facts.Busy:
			return protocol.InUseError(d.path)
		case d.facts.HasMeta:
			return fmt.Errorf("%s has the meta data of another resource of urbd or DRBD. Bring that resource up with its own configuration.\n"+
				"If it is not needed any more, erase the meta data: urbdmeta - v09 %[1]s internal wipe-md (flex-external in place of internal on a meta disk)", d.path)
		}
	}
	return nil
}

// checkContent refuses to destroy data unless the command line says whose data shall stay.
func (p *plan) checkContent(m *member) error {
	n, kept := m.node, p.spec.KeptNode()
	switch {
	case m.MetaDisk != nil && m.MetaDisk.Content != "" && !n.Overwrite && !p.prepared(m):
		return fmt.Errorf("the meta disk %s holds %s. Choose another one, or give these data up with --overwrite %s", n.MetaDisk, m.MetaDisk.Content, n.Name())
	case n.Keep && slices.ContainsFunc(p.members, p.inUse):
		return fmt.Errorf("the data on %s cannot stay, because %s has data already, which this disk would get. Make another resource for them", n.Disk, p.spec.Resource)
	case n.Keep && m.Disk.Content == "" && slices.ContainsFunc(p.members, func(o *member) bool { return o.Disk != nil && o.Disk.Content != "" && !o.node.Overwrite }):
		return fmt.Errorf("%s looks empty, but --keep-data names this node. Check the names of node and disk", n.Disk)
	case m.Disk.Content != "" && p.restore != nil && !n.Overwrite:
		return fmt.Errorf("%s holds %s. To destroy them, add --overwrite %s", n.Disk, m.Disk.Content, n.Name())
	case m.Disk.Content != "" && kept == nil && !n.Overwrite:
		return fmt.Errorf("%s holds %s.\nTo replicate these data to the other nodes, add --keep-data %s. To destroy them, add --overwrite %[3]s", n.Disk, m.Disk.Content, n.Name())
	}
	return nil
}

// checkRoom refuses meta data that would overwrite data which shall stay, and disks that are
// too small for those data.
func (p *plan) checkRoom(m *member) error {
	n, slots := m.node, p.spec.Slots()
	metaSize := provision.MetaDiskSize(m.Disk.Size, slots)
	if m.MetaDisk != nil && m.MetaDisk.Size < metaSize {
		return fmt.Errorf("the meta disk %s has %d KiB, and needs %d KiB for %s. Make it larger, or choose another one", n.MetaDisk, m.MetaDisk.Size>>10, metaSize>>10, n.Disk)
	}
	usable := p.usable(m)
	if usable == 0 {
		return fmt.Errorf("%s has only %d KiB, which leaves no room for data beside the meta data. Make it larger, or choose another disk", n.Disk, m.Disk.Size>>10)
	}
	if p.restore != nil {
		return p.checkStoredRoom(m) // The disk has to take a volume of a backup.
	}
	at := slices.IndexFunc(p.members, func(o *member) bool { return o.node.Keep })
	if at < 0 {
		return nil
	}
	kept, need := p.members[at], p.keptBytes()
	if usable >= need {
		return nil
	}
	external := fmt.Sprintf("put the meta data on another device of at least %d KiB with --meta-disk %s:/dev/DEVICE", metaSize>>10, n.Name())
	switch missing := p.growthFor(m, need) >> 10; {
	case m != kept && m.MetaDisk == nil && m.Disk.Size >= need:
		return fmt.Errorf("%s is too small for the data of %s and the meta data: %d KiB are missing. Make it larger, or %s", n.Disk, kept.Name, missing, external)
	case m != kept || m.MetaDisk != nil:
		return fmt.Errorf("%s is too small for the data of %s: %d KiB are missing. Make it larger, or choose another disk", n.Disk, kept.Name, missing)
	case m.Disk.ContentSize == 0:
		return fmt.Errorf("%s holds %s that may reach to its end, where the meta data would overwrite %d KiB. To keep them, %s", n.Disk, m.Disk.Content, (need-usable)>>10, external)
	default:
		return fmt.Errorf("the meta data would overwrite the end of the %s on %s: %d KiB are missing.\nMake the disk that much larger, or shrink the data to %d KiB, or %s",
			m.Disk.Content, n.Disk, missing, usable>>10, external)
	}
}

// keptBytes returns the size of the data that --keep-data preserves, or 0 if there are none.
func (p *plan) keptBytes() uint64 {
	at := slices.IndexFunc(p.members, func(o *member) bool { return o.node.Keep })
	if at < 0 || p.members[at].Disk.Content == "" {
		return 0
	}
	kept := p.members[at]
	need := cmp.Or(kept.Disk.ContentSize, kept.Disk.Size)
	if p.inUse(kept) {
		need = min(need, p.usable(kept))
	}
	return need
}

// checkSector refuses a disk whose sectors are too large for the data that shall stay. The volume gets the largest
// sector of all its disks. For some data, such as a partition table, the largest sector that they can be used on is not
// known. The limit is then the sector size of the disk that has them now.
func (p *plan) checkSector(m *member) error {
	at := slices.IndexFunc(p.members, func(o *member) bool { return o.node.Keep })
	if at < 0 {
		return nil
	}
	kept := p.members[at]
	most := max(kept.Disk.Sector, kept.Disk.ContentSector)
	if m.Disk.Sector <= most {
		return nil
	}
	return fmt.Errorf("%s has sectors of %d bytes, and the volume would get them too. But the %s on %s are made for sectors of at most %d bytes, and could not be used any more.\n"+
		"Choose a disk with such sectors ('lsblk -o NAME,LOG-SEC' shows them), or make an empty volume and copy the files to it", m.node.Disk, m.Disk.Sector, kept.Disk.Content, kept.Name, most)
}

// usable returns the bytes that the disk of m has for data.
func (p *plan) usable(m *member) uint64 { return p.usableAt(m, m.Disk.Size) }

// capacity returns the bytes that the disk of m has for the volume: the usable bytes without the space for checksums.
func (p *plan) capacity(m *member) uint64 {
	return cmp.Or(p.checksumsOf(m).DataCapacity(p.shapeAt(m.Disk.Size)), p.usable(m))
}

func (p *plan) usableAt(m *member, size uint64) uint64 {
	if m.MetaDisk != nil {
		return size
	}
	return protocol.DataCapacity(p.shapeAt(size))
}

// shapeAt returns the shape, that is the layout parameters, of internal meta data on a disk of size bytes. For a
// restore, the bitmap is made as coarse as it takes to leave room for the backup's volume.
func (p *plan) shapeAt(size uint64) md.Shape {
	return protocol.FitShape(md.DefaultShape(md.Internal, size, p.spec.Slots()), uint64(p.stored.Size))
}

// growthFor returns by how many bytes the disk of m has to grow to hold need bytes of data.
// A larger disk has a larger bitmap, too.
func (p *plan) growthFor(m *member, need uint64) (growth uint64) {
	// The larger bitmap takes about a thousandth of each growth, so a few rounds are enough. The bound ends the loop if
	// need is more than any layout can hold.
	for range 64 {
		usable := p.usableAt(m, m.Disk.Size+growth)
		if usable >= need {
			break
		}
		growth += (need - usable + md.BlockSize - 1) &^ (md.BlockSize - 1)
	}
	return growth
}

// volumeSize returns the bytes that the smallest disk has for data.
func (p *plan) volumeSize() uint64 {
	size := uint64(math.MaxUint64)
	for _, m := range p.members {
		if m.Disk != nil {
			size = min(size, p.capacity(m))
		}
	}
	return size
}
