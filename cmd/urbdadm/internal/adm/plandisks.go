package adm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/uuid"
)

// This file checks a plan of up or adjust (plan.go) against what is on the lower disks. A disk must exist and have meta
// data, with one bitmap slot for each peer that has a disk. Where slots are lacking, the plan gets steps that free
// those of former peers.

// attached returns the volumes whose disks the plan attaches.
func (p *plan) attached() []*config.Volume {
	return slices.DeleteFunc(p.t.disks(), func(v *config.Volume) bool {
		return !slices.ContainsFunc(p.steps("attach"), func(c *call) bool { return c.args[1] == itoa(v.Minor) })
	})
}

// neverUsed reports whether the meta data of v are as create-md has left them.
func neverUsed(v *config.Volume) bool {
	sb, err := readSuperblock(v, false)
	return err == nil && sb.CurrentUUID == uuid.JustCreated
}

// checkDisks refuses to attach a disk that is not there, or has no meta data. adjust-with-progress is
// for the boot, where a node is to connect without a disk that has died.
func (p *plan) checkDisks() error {
	if p.a.opts.command == "adjust-with-progress" {
		return nil
	}
	name := p.a.name
	for _, v := range p.attached() {
		volume := fmt.Sprintf("%s/%d", p.t.res.Name, v.VNR)
		replaces := p.onMinor("detach", v.Minor) && !p.renumbers
		_, err := readSuperblock(v, false)
		bad, _ := errors.AsType[*md.Error](err)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			code := genl.ErrOpenMDDisk
			if v.MetaDisk == "internal" {
				code = genl.ErrOpenDisk
			}
			return p.refusalAs(itoa(v.Minor), code, v.MetaDevice()+" does not exist",
				"Correct the configuration, or go on without the disk: '%s adjust --skip-disk %s'.", name, p.t.res.Name)
		case bad == nil || bad.Problem != md.NoSignature:
		case replaces:
			return p.refusalAs(itoa(v.Minor), genl.ErrMDInvalid, "the new disk "+v.MetaDevice()+" has no meta data",
				"Run '%[1]s detach %[2]s' and '%[1]s create-md %[2]s', then repeat the command.", name, volume)
		case v.MetaDisk == "internal" && !mayHaveGrown(v): // Otherwise the daemon looks for them in other places.
			return p.refusalAs(itoa(v.Minor), genl.ErrMDInvalid, v.Disk+" has no meta data",
				"If the disk is new to urbd, run '%s create-md %s', then repeat the command.", name, volume)
		}
	}
	return nil
}

// mayHaveGrown reports whether the disk of v may have had another size when it was attached last.
func mayHaveGrown(v *config.Volume) bool {
	if _, err := os.Stat(folders.VarLib); err != nil {
		return true // We may run in a container that does not see the daemon's notes.
	}
	note, err := lastknown.Read(v.Minor, folders.VarLib, folders.DRBDVarLib)
	if err != nil {
		return stored.IsRefused(err)
	}
	size, err := sizeOfDisk(v.Disk)
	return err != nil || size != note.Size
}

// planSlots makes sure that each peer with a disk gets a slot in the bitmap of each of our disks. If
// none is free, nodes that have left the configuration are forgotten. If that is not enough, the plan
// is refused.
func (p *plan) planSlots() error {
	if p.a.has("skip-net") {
		return nil
	}
	for _, v := range p.t.disks() {
		attaches := slices.Contains(p.attached(), v)
		if !attaches && !(p.before.hasDisk(v.VNR) && p.addsDiskfulPeer(v)) {
			continue
		}
		sb, err := readSuperblock(v, !attaches || p.renumbers)
		if err != nil {
			continue // The daemon reports such a disk when it attaches it.
		}
		forget, missing := slotsFor(&sb, p.peersOf(v), p.t.res.Hosts)
		if missing > 0 {
			return p.refusal(fmt.Sprintf("Not enough free bitmap slots: each peer with a disk needs one. The meta data of volume %d have %d, and %d are needed", v.VNR, sb.MaxPeers, int(sb.MaxPeers)+missing),
				"Take the resource down on this node, run '%s add-slots %s --max-peers=%d', and bring it up again.", p.a.name, p.t.res.Name, int(sb.MaxPeers)+missing)
		}
		for _, id := range forget {
			if err := p.forget(id, v, attaches); err != nil {
				return err
			}
		}
	}
	return nil
}

// keepsBitmap reports whether options of a peer device ask for a bitmap.
func keepsBitmap(list config.List) bool { return bitmapOf(list) != "no" }

// addsDiskfulPeer reports whether the plan gives v a peer with a disk that it does not have now.
func (p *plan) addsDiskfulPeer(v *config.Volume) bool {
	return slices.ContainsFunc(p.t.links(), func(k config.Link) bool {
		c := p.before.connection(k.Peer.NodeID)
		return keepsBitmap(k.PeerDevice(p.t.host, v.VNR)) && (c == nil || !keepsBitmap(peerDeviceOf(c, v.VNR)))
	})
}

// peersOf tells, by node id, whether each configured peer needs a bitmap for v.
func (p *plan) peersOf(v *config.Volume) map[int]bool {
	peers := map[int]bool{}
	for _, k := range p.t.local.links() {
		peers[k.Peer.NodeID] = keepsBitmap(k.PeerDevice(p.t.host, v.VNR))
	}
	return peers
}

// slotsFor returns the former peers that have to be forgotten so that all peers with a disk get a slot,
// and how many slots are missing even then. peers tells which of them need one. Nodes that are not
// among the hosts any more are forgotten first.
func slotsFor(sb *md.Superblock, peers map[int]bool, hosts []*config.Host) (forget []int, missing int) {
	missing = -int(sb.MaxPeers)
	var gone, unconnected []int
	for id, record := range sb.Peers {
		needs, isPeer := peers[id]
		hasSlot := record.BitmapIndex >= 0 && sb.Version == md.V09 // Version 8 does not say whose its one slot is.
		switch {
		case needs:
			missing++
		case !hasSlot, isPeer && record.Flags&md.PeerDeviceSeen == 0: // A client that never had a disk gives its slot up.
		case isPeer:
			missing++
		case slices.ContainsFunc(hosts, func(h *config.Host) bool { return h.NodeID == id }):
			missing, unconnected = missing+1, append(unconnected, id)
		default:
			missing, gone = missing+1, append(gone, id)
		}
	}
	former := append(gone, unconnected...)
	forget = former[:min(max(missing, 0), len(former))]
	return forget, max(missing-len(forget), 0)
}

// forget adds the steps that free the bitmap slot of the former peer id, before any new peer is made. If the disk of v
// is detached at that point, urbdmeta does that, and otherwise the daemon.
func (p *plan) forget(id int, v *config.Volume, detached bool) error {
	res := p.t.res.Name
	if p.before.connection(id) != nil && !p.onPeer("del-peer", id) && !p.renumbers {
		return p.refusal("Not enough free bitmap slots while "+p.before.peerName(id)+" is a peer", "Adjust the whole resource: '%s adjust %s'.", p.a.name, res)
	}
	removes := func(c *call) bool { return c.name == "del-peer" && c.peer() == id }
	if i := slices.IndexFunc(p.calls[stageTurns], removes); i >= 0 {
		p.add(stageNetPrepDown, p.calls[stageTurns][i])
		p.calls[stageTurns] = slices.Delete(p.calls[stageTurns], i, i+1)
	}
	switch {
	case detached:
		p.add(stageNetPrepDown, meta(res, v, nil, "apply-al").tolerant(), meta(res, v, []string{"--node-id=" + itoa(id)}, "forget-peer"))
	case !p.onPeer("forget-peer", id):
		c := forgetUnasked(res, id)
		c.ignore = len(p.attached()) > 0 // It fails for each volume without a disk, and does the others.
		p.add(stageNetPrepDown, c)
	}
	return nil
}

// checkShrinking refuses a size option that cuts off the end of a file system.
func (p *plan) checkShrinking() error {
	for _, v := range p.t.disks() {
		if !slices.ContainsFunc(p.steps("resize"), func(c *call) bool { return c.args[1] == itoa(v.Minor) }) {
			continue
		}
		if loss := lossByResize(v, ""); loss != "" {
			return p.refusal(strings.TrimSuffix(loss, "."), "Shrink the file system first, or insist with '%s resize --yes %s/%d'.", p.a.name, p.t.res.Name, v.VNR)
		}
	}
	return nil
}
