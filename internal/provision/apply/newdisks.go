package apply

import (
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
)

// This file examines the disks that "urbdadm apply" is to add or to put in place of others. It refuses those that are
// in use, hold data or do not fit the volume, and chooses the layout of their meta data.

// newDisk is a disk that gets fresh meta data, and then a copy of its volume.
type newDisk struct {
	protocol.Volume
	protocol.DiskLayout
	destroyed []string // It has a sentence for each device with data that are given up.
}

func (d *newDisk) metaDevice() *protocol.DiskFacts {
	return (&protocol.Survey{Disk: d.Data, MetaDisk: d.Meta}).MetaDevice()
}

// stamp is the device UUID by which a later run knows meta data that this one has made.
func (c *change) stamp(p *nodeset.Node, v protocol.Volume) uint64 {
	return provision.Stamp(fmt.Sprintf("apply %s/%d", c.Resource, v.Number), p.Name)
}

// findNewDisks examines the wanted disks that are not attached, and returns every reason to refuse them.
func (c *change) findNewDisks() error {
	c.volumes = c.goodVolumes()
	var refusals []error
	for _, p := range c.Reached() {
		t := c.targets[p.NodeName]
		for _, number := range c.volumes {
			v := t.wanted.Volume(number)
			if v.Disk == "" || v.HasSameDisks((&protocol.Host{Volumes: protocol.AttachedVolumes(p.State)}).Volume(number)) {
				continue
			}
			r, err := p.Do(protocol.StepExamine, protocol.ChangeRequest{Volume: v, Slots: 1})
			if err != nil {
				return err
			}
			d := newDisk{Volume: v, DiskLayout: protocol.DiskLayout{Data: r.Disk, Meta: r.MetaDisk}}
			if !c.joins(p) && v.HasSameDisks(t.now.Volume(number)) && (v.IsIndexed || d.metaDevice().HasMeta && !t.mayOverwrite) {
				continue // The node's own disk is only detached.
			}
			if err := c.checkNewDisk(p, &d); err != nil {
				refusals = append(refusals, fmt.Errorf("%s: %w", p.NodeName, err))
			}
			t.newDisks = append(t.newDisks, d)
		}
	}
	return errors.Join(refusals...)
}

func (c *change) checkNewDisk(p *nodeset.Node, d *newDisk) error {
	if d.IsIndexed {
		return fmt.Errorf("its meta data are in a numbered place of %s. Make the change in the file of each node, and run 'urbdadm create-md' and 'urbdadm adjust' by hand", d.MetaDisk)
	}
	old := (&protocol.Host{Volumes: protocol.AttachedVolumes(p.State)}).Volume(d.Number)
	isPrepared := d.metaDevice().Stamp == c.stamp(p, d.Volume) && !d.metaDevice().MetaUsed
	if d.Disk != old.Disk {
		if err := c.checkDevice(p, d, d.Disk, d.Data, isPrepared && d.Meta == nil); err != nil {
			return err
		}
	}
	if d.Meta != nil && d.MetaDisk != old.MetaDisk {
		isOwn := !c.joins(p) && d.MetaDisk == c.targets[p.NodeName].now.Volume(d.Number).MetaDisk && d.Meta.HasMeta
		if err := c.checkDevice(p, d, d.MetaDisk, d.Meta, isPrepared || isOwn); err != nil {
			return err
		}
	}
	var sector uint32
	for _, o := range c.members() {
		sector = max(sector, o.Sector)
	}
	if sector != 0 && d.Data.Sector > sector {
		return fmt.Errorf("%s has sectors of %d bytes, and the volume would get them too. But its data are made for sectors of %d bytes.\n"+
			"Choose a disk with such sectors ('lsblk -o NAME,LOG-SEC' shows them)", d.Disk, d.Data.Sector, sector)
	}
	d.Checksums = c.spec.ChecksumRequestFor(d.Data, d.Meta, c.sizeOf(d.Number))
	return c.chooseSlots(d)
}

// checkDevice refuses a device that is in use, or whose data the command line does not give up.
func (c *change) checkDevice(p *nodeset.Node, d *newDisk, path string, facts *protocol.DiskFacts, isOurs bool) error {
	content := facts.Content
	if content == "" && facts.HasMeta {
		content = "meta data of urbd or DRBD"
	}
	switch {
	case facts.Busy:
		return protocol.InUseError(path)
	case isOurs || content == "":
		return nil
	case !c.targets[p.NodeName].mayOverwrite:
		return fmt.Errorf("%s holds %s, and would get a copy of %s. Choose another disk, or give these data up with --overwrite %s", path, content, c.Resource, p.ArgumentName())
	}
	d.destroyed = append(d.destroyed, fmt.Sprintf("%s holds %s, which WILL BE DESTROYED.", path, content))
	return nil
}

// chooseSlots gives a new disk as many bitmap slots as the other disks have, so that the spare ones are not lost. Where those
// differ, it takes the most for which the disk has room. It never takes fewer than the change needs.
func (c *change) chooseSlots(d *newDisk) error {
	var has []uint32
	disks := uint32(0)
	for _, p := range c.All {
		t := c.targets[p.NodeName]
		if t.wanted.Volume(d.Number).Disk != "" || p.State != nil && t.now.Volume(d.Number).Disk != "" {
			disks++
		}
		if i := slices.IndexFunc(p.Devices(), func(o control.Device) bool { return int(o.Volume) == d.Number && o.Facts.Slots > 0 }); i >= 0 && t.now != nil {
			has = append(has, p.Devices()[i].Facts.Slots)
		}
	}
	least := min(max(disks-1, slices.Min(has)), md.MaxNodes-1) // The volume has a good copy, so has is not empty.
	size := c.sizeOf(d.Number)
	for d.Slots = max(least, slices.Max(has)); d.Slots > least && d.MaxCapacity() < size; {
		d.Slots--
	}
	// The other disks may have got a coarser bitmap for a backup.
	if d.MaxCapacity() < size {
		d.Need = size
	}
	switch {
	case d.MaxCapacity() >= size:
		return nil
	case d.Meta != nil && d.Data.Size >= size:
		return fmt.Errorf("the meta disk %s has %d KiB, and needs %d KiB. Make it larger, or choose another one", d.MetaDisk, d.Meta.Size>>10, provision.MetaDiskSize(size, d.Slots)>>10)
	}
	return fmt.Errorf("%s is too small: it has room for %d KiB, and the volume has %d KiB. Make it larger, or choose another disk", d.Disk, d.MaxCapacity()>>10, size>>10)
}
