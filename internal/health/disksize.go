package health

import (
	"fmt"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/state"
)

// IsDownForSmallDisk reports whether a connection cannot come up because a disk is too small. What is known of a peer's
// disk is valid only until the connection is tried again.
func IsDownForSmallDisk(c *control.Connection) bool {
	return c.Facts.Cause == state.CauseOwnDiskTooSmall || c.Info.State <= genl.Disconnecting && c.Facts.Cause == state.CausePeerDiskTooSmall
}

// SizeNeeded returns how many sectors a disk must hold to be attached to a volume, or 0 if any size will do.
// The size of the volume counts if a connected peer has data. For a blank disk it also counts if a peer is away,
// because the disk could get data only from that peer.
func SizeNeeded(r *control.Resource, number uint32, blank bool) uint64 {
	d := r.Device(number)
	if d == nil {
		return 0
	}
	v := volumeOf(r, d)
	if len(v.names(peer.hasData)) > 0 || blank && len(v.awayDisks()) > 0 {
		return d.Stats.Size
	}
	return 0
}

// TooSmall says that a disk with room for so many sectors cannot hold a volume, and names both sizes.
func TooSmall(disk string, room uint64, volume string, size uint64) string {
	return disk + " is too small: " + bothSizes(room, volume, size)
}

// OwnDiskTooSmall is the reason of a connection whose peer has a volume that the disk on this node cannot hold.
func OwnDiskTooSmall(room uint64, volume string, size uint64) string {
	return TooSmall("the disk here", room, volume, size)
}

func bothSizes(room uint64, volume string, size uint64) string {
	return fmt.Sprintf("it has room for %s (%d KiB), and %s has %s (%d KiB)", prose.Sectors(room), room/2, volume, prose.Sectors(size), size/2)
}

// AdviseLargerDisk is the next step after TooSmall.
func AdviseLargerDisk(resource string) string {
	return fmt.Sprintf("Grow the disk, or use a larger one. If the resource is to be made anew on smaller disks, first run on all nodes: urbdadm down %s", resource)
}

// hasData reports whether the peer is connected, and its disk has a whole copy, however old.
func (p peer) hasData() bool {
	return p.connected() && p.Info.DiskState > genl.Inconsistent && p.Info.DiskState != genl.DUnknown
}

// blank reports whether the disk on this node has never had a data generation, as after create-md.
func (v *volume) blank() bool {
	const justCreated = 4 // UUID_JUST_CREATED. The lowest bit is the role.
	return v.Info.DiskState == genl.Inconsistent && v.Stats.CurrentUUID&^1 == justCreated
}
