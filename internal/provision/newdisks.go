package provision

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/replication/md"
)

// newDisk is a disk that gets fresh meta data, and then a copy of its volume.
type newDisk struct {
	volume
	data, meta *diskFacts // meta is nil for internal meta data.
	slots      uint32
	need       uint64    // If it is not 0, the bitmap is made as coarse as it takes to leave so many bytes.
	sums       *sumsWish // It is nil for a disk that is to have no checksums.
	destroyed  []string  // It has a sentence for each device with data that are given up.
}

func (d *newDisk) carrier() *diskFacts { return (&survey{Disk: d.data, MetaDisk: d.meta}).carrier() }

func (d *newDisk) shape() md.Shape {
	if d.meta != nil {
		return md.DefaultShape(md.FlexExternal, d.meta.Size, d.slots)
	}
	return fitted(md.DefaultShape(md.Internal, d.data.Size, d.slots), d.need)
}

// room returns the most bytes that the disk has for the volume. It gives its checksums up for them.
func (d *newDisk) room() uint64 { return min(d.data.Size, roomOf(d.shape())) }

// offer returns the bytes to which the volume may grow on the disk.
func (d *newDisk) offer() uint64 { return cmp.Or(d.sums.roomBeside(d.shape()), d.room()) }

// stamp is the device UUID by which a later run knows meta data that this one has made.
func (c *change) stamp(p *participant, v volume) uint64 {
	return choices{secret: fmt.Sprintf("apply %s/%d", c.resource, v.Number)}.stamp(p.Name)
}

// findNewDisks examines the wanted disks that are not attached, and returns every reason to refuse them.
func (c *change) findNewDisks() error {
	c.volumes = c.goodVolumes()
	var refusals []error
	for _, p := range c.reached() {
		t := c.targets[p.name]
		for _, number := range c.volumes {
			v := t.wanted.volume(number)
			if v.Disk == "" || v.hasSameDisks((&host{Volumes: attachedVolumes(p.State)}).volume(number)) {
				continue
			}
			r, err := p.do(stepExamine, changeRequest{Volume: v, Slots: 1})
			if err != nil {
				return err
			}
			d := newDisk{volume: v, data: r.Disk, meta: r.MetaDisk}
			if !c.joins(p) && v.hasSameDisks(t.now.volume(number)) && (v.IsIndexed || d.carrier().HasMeta && !t.mayOverwrite) {
				continue // The node's own disk is only detached.
			}
			if err := c.checkNewDisk(p, &d); err != nil {
				refusals = append(refusals, fmt.Errorf("%s: %w", p.name, err))
			}
			t.newDisks = append(t.newDisks, d)
		}
	}
	return errors.Join(refusals...)
}

func (c *change) checkNewDisk(p *participant, d *newDisk) error {
	if d.IsIndexed {
		return fmt.Errorf("its meta data are in a numbered place of %s. Make the change in the file of each node, and run 'urbdadm create-md' and 'urbdadm adjust' by hand", d.MetaDisk)
	}
	old := (&host{Volumes: attachedVolumes(p.State)}).volume(d.Number)
	isPrepared := d.carrier().Stamp == c.stamp(p, d.volume) && !d.carrier().MetaUsed
	if d.Disk != old.Disk {
		if err := c.checkDevice(p, d, d.Disk, d.data, isPrepared && d.meta == nil); err != nil {
			return err
		}
	}
	if d.meta != nil && d.MetaDisk != old.MetaDisk {
		isOwn := !c.joins(p) && d.MetaDisk == c.targets[p.name].now.volume(d.Number).MetaDisk && d.meta.HasMeta
		if err := c.checkDevice(p, d, d.MetaDisk, d.meta, isPrepared || isOwn); err != nil {
			return err
		}
	}
	var sector uint32
	for _, o := range c.members() {
		sector = max(sector, o.Sector)
	}
	if sector != 0 && d.data.Sector > sector {
		return fmt.Errorf("%s has sectors of %d bytes, and the volume would get them too. But its data are made for sectors of %d bytes.\n"+
			"Choose a disk with such sectors ('lsblk -o NAME,LOG-SEC' shows them)", d.Disk, d.data.Sector, sector)
	}
	d.sums = c.spec.sumsFor(d.data, d.meta, c.sizeOf(d.Number))
	return c.chooseSlots(d)
}

// checkDevice refuses a device that is in use, or whose data the command line does not give up.
func (c *change) checkDevice(p *participant, d *newDisk, path string, facts *diskFacts, isOurs bool) error {
	content := facts.Content
	if content == "" && facts.HasMeta {
		content = "meta data of urbd or DRBD"
	}
	switch {
	case facts.Busy:
		return errInUse(path)
	case isOurs || content == "":
		return nil
	case !c.targets[p.name].mayOverwrite:
		return fmt.Errorf("%s holds %s, and would get a copy of %s. Choose another disk, or give these data up with --overwrite %s", path, content, c.resource, p.argumentName())
	}
	d.destroyed = append(d.destroyed, fmt.Sprintf("%s holds %s, which WILL BE DESTROYED.", path, content))
	return nil
}

// argumentName is how an option of the command line names the machine.
func (p *participant) argumentName() string {
	if p.named != nil {
		return p.named.name()
	}
	return p.name
}

// chooseSlots gives a new disk as many bitmap slots as the other disks have, so that the spare ones are not lost. Where those
// differ, it takes the most for which the disk has room. It never takes fewer than the change needs.
func (c *change) chooseSlots(d *newDisk) error {
	var has []uint32
	disks := uint32(0)
	for _, p := range c.all {
		t := c.targets[p.name]
		if t.wanted.volume(d.Number).Disk != "" || p.State != nil && t.now.volume(d.Number).Disk != "" {
			disks++
		}
		if i := slices.IndexFunc(p.devices(), func(o control.Device) bool { return int(o.Volume) == d.Number && o.Facts.Slots > 0 }); i >= 0 && t.now != nil {
			has = append(has, p.devices()[i].Facts.Slots)
		}
	}
	least := min(max(disks-1, slices.Min(has)), md.MaxNodes-1) // The volume has a good copy, so has is not empty.
	size := c.sizeOf(d.Number)
	for d.slots = max(least, slices.Max(has)); d.slots > least && d.room() < size; {
		d.slots--
	}
	// The other disks may have got a coarser bitmap for a backup.
	if d.room() < size {
		d.need = size
	}
	switch {
	case d.room() >= size:
		return nil
	case d.meta != nil && d.data.Size >= size:
		return fmt.Errorf("the meta disk %s has %d KiB, and needs %d KiB. Make it larger, or choose another one", d.MetaDisk, d.meta.Size>>10, metaDiskSize(size, d.slots)>>10)
	}
	return fmt.Errorf("%s is too small: it has room for %d KiB, and the volume has %d KiB. Make it larger, or choose another disk", d.Disk, d.room()>>10, size>>10)
}
