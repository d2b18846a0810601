package node

import (
	"fmt"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file deals with a disk that is too small for its volume.

// checkDiskSize refuses a disk that cannot hold the volume. The core would attach it, and the peers would
// then end their connections.
func (r *resource) checkDiskSize(v *volume, b *bind.Backing) control.Result {
	now := r.snapshotOf(r.status(), nil, nil)
	room, needed := uint64(b.Attach.MaxSize), health.SizeNeeded(&now, v.number, uuid.Same(b.MD.Super.CurrentUUID, uuid.JustCreated))
	if room >= needed {
		return control.OK()
	}
	disk := b.Data.Path()
	if uint64(b.Data.Size())/512 >= needed && b.Meta != b.Data {
		disk = "the meta disk " + b.Meta.Path()
	}
	return control.Fail(genl.ErrDiskTooSmall, "%s. %s", health.TooSmall(disk, room, r.volumeName(v.number), needed), health.AdviseLargerDisk(r.name()))
}

// volumeName is a volume as an argument of urbdadm.
func (r *resource) volumeName(number uint32) string { return fmt.Sprintf("%s/%d", r.name(), number) }

// explainSmallDisk corrects the reason of a connection that is down because a local disk is too small. It is the peer
// that refuses such a connection, and the peer does not send its reason. But it has sent the size of its volume.
//
// Two blank disks agree on the smaller size. So a peer without data counts only once the connection is StandAlone.
func (r *resource) explainSmallDisk(out *control.Resource, c *control.Connection, said engine.PeerInfo) {
	for _, d := range out.Devices {
		told := said.Volumes[uint16(d.Volume)]
		isFinal := c.Info.State == genl.StandAlone || c.Info.State != genl.Connected && told.Disk > state.Inconsistent
		if room := d.Facts.Room; isFinal && room != 0 && room < uint64(told.Size) {
			c.Facts.Cause = state.CauseOwnDiskTooSmall
			c.Facts.Reason = fitNetlink(health.OwnDiskTooSmall(room, r.volumeName(d.Volume)+" on "+c.Net.Name, uint64(told.Size)))
			return
		}
	}
}
