package adm

import (
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/urbd/urbd/replication/md"
)

// This file handles node ids that do not match. If a pair's configuration has no node-id, the ids are derived from the
// order of the addresses. Once the resource is up, its meta data and its peer know those ids, so the resource keeps
// them when the addresses change. The second half of the file plans a deliberate change of this node's id.

// keepNodeIDs swaps the derived ids of t's two hosts if the resource runs with them the other way round, and reports
// whether it has. own is the id with which this node runs.
func (t target) keepNodeIDs(own int) (changed bool) {
	if t.host == nil || !t.res.DerivedIDs || own != 1-t.host.NodeID {
		return false
	}
	t.res.SwapNodeIDs()
	return true
}

// askNodeIDs calls keepNodeIDs for a command that names peers by their ids. It asks the daemon for the running id,
// except in a handler, whose environment has the peer's id.
func (a *app) askNodeIDs(cmd *command, t target) {
	switch {
	case t.host == nil || !t.res.DerivedIDs:
	case cmd.class == classHandler:
		if peer, err := strconv.Atoi(os.Getenv("DRBD_PEER_NODE_ID")); err == nil {
			t.keepNodeIDs(1 - peer)
		}
	case cmd.scope == scopeConnection || cmd.scope == scopePeerDevice:
		if run, err := a.runningResource(t.res.Name); err == nil && run != nil {
			t.keepNodeIDs(run.host.NodeID)
		}
	}
}

// adviseNodeIDs says what to write so that the next up finds the same ids.
func adviseNodeIDs(t target) string {
	s := fmt.Sprintf("%v: in resource %s: the addresses would give the hosts other node ids than those that the resource has.\n"+
		"\tIt keeps them while it is up. Write them into the file, on both nodes, or the next 'up' fails:", t.res.Section.Pos, t.res.Name)
	for _, h := range t.res.Hosts {
		s += fmt.Sprintf("\n\ton %s { node-id %d; ... }", h.Name, h.NodeID)
	}
	return s
}

// queueRenumbering queues a change of the own node id, which a running resource can't make. The
// resource keeps its old id until the meta data have the new one, so that adjust can be repeated after
// any step.
func (p *plan) queueRenumbering() error {
	res, id := p.t.res.Name, p.t.host.NodeID
	change := fmt.Sprintf("the node-id of this host changes from %d to %d", p.before.host.NodeID, id)
	switch {
	case p.t.only != nil || p.t.onlyK != nil || p.a.has("skip-disk") || p.a.has("skip-net"):
		return p.refusal(change, "That concerns the whole resource: run '%s adjust %s'.", p.a.name, res)
	case p.before.connection(id) != nil:
		return p.refusal(change+", which a peer has now", "Give that peer an unused node-id first.")
	case !p.a.opts.dryRun && p.snapshot().Role == "Primary":
		return p.refusal(change+", and it is Primary", "Run '%s secondary %s' first.", p.a.name, res)
	}
	p.renumbers = true
	for _, c := range p.before.Connections {
		p.add(stagePrereq, setup(res, "disconnect", res, itoa(c.PeerNodeID)))
	}
	for _, v := range p.before.host.Volumes {
		p.add(stagePrereq, setup(res, "detach", itoa(v.Minor)))
	}
	for _, v := range p.t.disks() {
		if sb, err := readSuperblock(v, true); err == nil && sb.Version == md.V09 && int(sb.NodeID) == p.before.host.NodeID {
			if sb.Peers[id].BitmapIndex >= 0 {
				return p.refusal(change+", which a former peer had", "Choose another node-id, or run '%s forget-peer %s %d' first.", p.a.setup.shown, res, id)
			}
			p.add(stagePrereq, meta(res, v, nil, "apply-al"))
			if !p.a.opts.dryRun && p.snapshot().willBeOld(v.VNR) {
				p.add(stagePrereq, meta(res, v, nil, "invalidate"))
			}
			p.add(stagePrereq, meta(res, v, nil, "set-node-id", itoa(id)))
		}
	}
	p.add(stagePrereq, setup(res, "down", res))
	p.a.queueNew(p.t, &p.stages, true)
	return nil
}

// willBeOld reports whether our disk of a volume is behind another disk, or will be once we have left the
// Primary. Peers have no bitmap for a new node id, so such a disk gets a full resync. It is invalidated
// beforehand: peers that forget the old id forget its generation too, and would see a split brain.
func (s *snapshot) willBeOld(vnr int) bool {
	outdated := slices.ContainsFunc(s.Devices, func(d deviceSnapshot) bool { return d.Volume == vnr && d.Disk == "Outdated" })
	return outdated || s.primaryPeer() != nil && slices.ContainsFunc(s.Connections, func(c peerSnapshot) bool { return c.serves(vnr) })
}
