package sim

import (
	"fmt"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// MetaPlace says where the meta data of a volume lie.
type MetaPlace struct {
	External bool        // The meta data are on a separate device, which has its own cache.
	Ring     actlog.Ring // The shape of the activity log. The zero value means one stripe of 32 KiB.
}

// externalMeta is the size of a device for external meta data.
const externalMeta = 512 << 10

func (p MetaPlace) shape(capacity uint64, peers uint32) md.Shape {
	s := md.DefaultShape(md.Internal, capacity, peers)
	if p.External {
		s = md.DefaultShape(md.FlexExternal, externalMeta, peers)
	}
	if p.Ring != (actlog.Ring{}) {
		s.Ring = p.Ring
	}
	return s
}

// AddVolumeAt is AddVolume with a choice of where the meta data are.
func (n *Node) AddVolumeAt(num uint16, data unit.Sector, v md.Version, peers uint32, at MetaPlace) *Volume {
	vol := &Volume{n: n, num: num, Limits: replication.QueueLimits{LogicalBlock: 512, PhysicalBlock: 4096, IOMin: 512,
		MaxBIO: 1 << 20, Discard: true}}
	// The size of internal meta data depends on the size of the device, so search for the smallest device that has room
	// for the requested data.
	for capacity := data.Bytes() + 64<<10; ; capacity += md.BlockSize {
		s := at.shape(capacity, peers)
		l, err := s.Layout()
		if err != nil || l.MaxData < data {
			continue
		}
		vol.makeDisks(at, s, l, data)
		break
	}
	n.vols = append(n.vols, vol)
	for i := range vol.tags {
		vol.tags[i].mem = make([]uint64, min(maxBulk/512, data))
	}
	vol.CreateMD(v)
	return vol
}

func (v *Volume) makeDisks(at MetaPlace, s md.Shape, l md.Layout, data unit.Sector) {
	w := v.n.w
	if at.External {
		v.disk = newDisk(w, data, 0)
		v.meta = newDisk(w, 0, unit.SectorsOf(s.Capacity))
	} else {
		v.disk = newDisk(w, l.MaxData, unit.SectorsOf(s.Capacity)-l.MaxData)
		v.meta = v.disk
	}
	v.shape = s
	v.place = mdfile.Location{Device: v.meta, Placement: s.Placement, Capacity: s.Capacity}
}

// disks returns the devices of a volume.
func (v *Volume) disks() []*Disk {
	if v.meta != v.disk {
		return []*Disk{v.disk, v.meta}
	}
	return []*Disk{v.disk}
}

// sectors returns how much data a disk has room for.
func (d *Disk) sectors() unit.Sector { return unit.Sector(len(d.now.data)) }

// CreateMD writes fresh meta data.
func (v *Volume) CreateMD(version md.Version) {
	sb, err := md.New(version, v.shape)
	if err == nil {
		_, err = mdfile.Create(v.place, sb)
	}
	if err != nil {
		panic(fmt.Sprintf("sim: create-md: %v", err))
	}
	_ = v.meta.Sync()
}
