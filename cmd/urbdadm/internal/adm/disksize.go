package adm

import (
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/ondisk/knowndisks"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file refuses a disk that is too small for a volume that is up, before anything is changed. It serves the plans
// of up and adjust, and create-md. The room on a disk depends on the "shape" of its meta data (md.Shape), chiefly on
// the number of bitmap slots.

// checkDiskSizes refuses a plan that attaches a disk which is too small. The daemon would refuse the disk too, but only
// after the plan has detached the previous one.
func (p *plan) checkDiskSizes() error {
	if p.before == nil || p.a.opts.command == "adjust-with-progress" {
		return nil
	}
	for _, v := range p.attached() {
		sb, err := readSuperblock(v, false)
		if err != nil {
			continue // The daemon reports such a disk when it attaches it.
		}
		if why := whyTooSmall(p.t, v, sb.Shape(0, 0), uuid.Same(sb.CurrentUUID, uuid.JustCreated)); why != "" {
			return p.refusalAs(itoa(v.Minor), genl.ErrDiskTooSmall, why, "%s", health.AdviseLargerDisk(p.t.res.Name))
		}
	}
	return nil
}

// newDisksFit reports whether create-md may go on. If not, it has said why.
func (a *app) newDisksFit(targets []target) bool {
	if a.opts.dryRun {
		return true
	}
	for _, t := range targets {
		for _, v := range t.disks() {
			if why := whyTooSmall(t, v, a.newShape(t), true); why != "" {
				fmt.Fprintf(a.stderr, "%s: %s. Nothing was changed.\n%s\n", t.res.Name, why, health.AdviseLargerDisk(t.res.Name))
				return false
			}
			a.warnOfFormerSize(t, v)
		}
	}
	return true
}

// newShape returns the shape of the meta data that create-md will make, without their placement. If options change the
// activity log or the bitmap, it assumes the smallest possible meta data, and leaves a close case to the attach.
func (a *app) newShape(t target) md.Shape {
	slots, err := strconv.ParseUint(a.option("max-peers"), 10, 5)
	if err != nil {
		slots = uint64(diskfulPeers(t))
	}
	if newFormat() == "v08" {
		slots = 1
	}
	shape := md.DefaultShape(0, 0, uint32(slots))
	if a.option("bitmap-block-size") != "" {
		shape.BytesPerBit = 1 << 20
	}
	return shape
}

// whyTooSmall says why the disks of v cannot hold the running volume with meta data of a shape. It returns "" if they
// can, or if that is not known.
func whyTooSmall(t target, v *config.Volume, shape md.Shape, blank bool) string {
	running, err := client.ExamineNamed(t.res.Name)
	if err != nil || len(running) == 0 {
		return ""
	}
	if d := running[0].Device(uint32(v.VNR)); d == nil || d.Disk != nil && d.Disk.BackingDev == v.Disk {
		return "" // An attached disk may hang, and would block the command.
	}
	return compareSizes(t, v, shape, health.SizeNeeded(&running[0], uint32(v.VNR), blank))
}

// warnOfFormerSize warns if the disks of v cannot hold the volume as this node has seen it last. That is no reason to refuse,
// because the resource may be made anew under its old name.
func (a *app) warnOfFormerSize(t target, v *config.Volume) {
	if a.underDRBDName() {
		return
	}
	was := knowndisks.Open(folders.VarLib).Sectors(knownAs(t, v))
	if why := compareSizes(t, v, a.newShape(t), was); why != "" {
		fmt.Fprintf(a.stderr, "Warning: %s, as far as this node knows. Unless the resource is made anew on all nodes, its peers will refuse this disk.\n", why)
	}
}

func knownAs(t target, v *config.Volume) knowndisks.Volume {
	return knowndisks.Volume{Resource: t.res.Name, NodeID: uint32(t.host.NodeID), Number: uint32(v.VNR)}
}

// defaultSlots returns how many bitmap slots create-md makes without --max-peers. DRBD's answer is one for each peer
// with a disk. A disk that replaces another one also gets that one's spare slots, if it has the room: the next node
// would otherwise be refused.
func (a *app) defaultSlots(t target, v *config.Volume) int {
	needed := diskfulPeers(t)
	if a.underDRBDName() {
		return needed
	}
	book := knowndisks.Open(folders.VarLib)
	before := book.Slots(knownAs(t, v))
	if int(before) <= needed {
		return needed
	}
	shape := md.DefaultShape(0, 0, before)
	if compareSizes(t, v, shape, book.Sectors(knownAs(t, v))) != "" || whyTooSmall(t, v, shape, true) != "" {
		return needed
	}
	return int(before)
}

// compareSizes says why the disks of v cannot hold so many sectors with meta data of a shape, or returns "".
func compareSizes(t target, v *config.Volume, shape md.Shape, needed uint64) string {
	if needed == 0 {
		return ""
	}
	data, dataErr := sizeOfDisk(v.Disk)
	meta, metaErr := sizeOfDisk(v.MetaDevice())
	shape.Placement, shape.Capacity = placementOf(v), meta
	layout, err := shape.Layout()
	if dataErr != nil || metaErr != nil || err != nil {
		return "" // The next step says what is wrong with the disk.
	}
	disk, room := v.Disk, uint64(min(unit.SectorsOf(data), layout.MaxData))
	if v.MetaDisk != "internal" && uint64(unit.SectorsOf(data)) >= needed {
		disk = "the meta disk " + v.MetaDevice()
	}
	if room >= needed {
		return ""
	}
	return health.TooSmall(disk, room, fmt.Sprintf("%s/%d", t.res.Name, v.VNR), needed)
}

// sizeOfDisk returns the bytes of a block device or a file.
func sizeOfDisk(path string) (uint64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	return uint64(size), err
}
