package splitbrain

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
)

// check says why the repair must not begin. earlier is what an interrupted repair has noted.
func (r *Repair) check(now *control.Resource, earlier progress) error {
	kept := now.Connection(uint32(r.KeptID))
	if kept == nil {
		return fmt.Errorf("%s has no connection to %s: run 'urbdadm adjust %[1]s' first", r.Resource, r.Kept)
	}
	repeated := earlier.Kept == r.Kept && slices.Equal(earlier.UUIDs, currentUUIDs(now))
	switch {
	case kept.Info.State == genl.Connected:
		return fmt.Errorf("%s is connected, so there is no split brain with it. 'urbdadm split-brain %s' names the nodes that are apart", r.Kept, r.Resource)
	case !isSplit(kept) && !repeated && refusedForRoles(kept) && !health.WroteBesidePrimary(now, kept):
		return fmt.Errorf("%s was Primary when the nodes met, so they have not compared their data. Run 'urbdadm secondary %s' here, then 'urbdadm connect %[2]s' on both nodes", r.Kept, r.Resource)
	case !isSplit(kept) && !health.WroteBesidePrimary(now, kept) && !repeated:
		return fmt.Errorf("no split brain with %s is known, and this node may have the newer data. Run 'urbdadm connect %s' on both nodes: they then find out", r.Kept, r.Resource)
	}
	for _, d := range now.Devices {
		if d.Info.IsOpen {
			return fmt.Errorf("volume %d (/dev/drbd%d) is open on this node. Stop the programs that use it, unmount it, and repeat the command. 'urbdadm health %s' names them", d.Volume, d.Minor, r.Resource)
		}
	}
	for _, disk := range r.Disks {
		if d := now.Device(uint32(disk.Volume)); d == nil || d.Info.DiskState < genl.Inconsistent {
			return fmt.Errorf("the disk %s is not attached: run 'urbdadm adjust %s' first", disk.Data, r.Resource)
		}
	}
	for i := range now.Connections {
		c := &now.Connections[i]
		hasDisk := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Facts.PeerChanged > 0 })
		switch {
		case c == kept:
		case c.Info.State == genl.Connected && c.Info.Role == genl.RolePrimary:
			return fmt.Errorf("%s is Primary on the side that gives way, and still changes this node's data. Make it Secondary first", c.Net.Name)
		case isSplit(c) && hasDisk && c.Facts.LastRole == genl.RolePrimary && kept.Facts.LastRole != genl.RolePrimary:
			return fmt.Errorf("%s was Primary when the nodes last met, and %s was not. Use --keep %[1]s, or make it Secondary and connect again", c.Net.Name, r.Kept)
		}
	}
	return nil
}

func currentUUIDs(r *control.Resource) (all []uint64) {
	for _, d := range r.Devices {
		all = append(all, d.Stats.CurrentUUID&^1) // The lowest bit is the role.
	}
	return all
}
