package apply

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/provision/reshape"
	"github.com/urbd/urbd/replication/forecast"
	"github.com/urbd/urbd/replication/md"
)

// This file turns the states that the daemons report into a reshape.Cluster, the input of the planner. The nodes may be
// partitioned and disagree, so one node, the viewpoint, decides which others count as present. The lead is the node
// whose configuration file was read first.

// noticeableRoom is the least growth of a volume, in bytes.
const noticeableRoom = health.NoticeableRoom << 9

// goodVolumes returns the wanted volumes of which some node has a good copy.
func (c *change) goodVolumes() (numbers []int) {
	for _, v := range c.Lead.Own().Volumes {
		if slices.ContainsFunc(c.members(), func(p *nodeset.Node) bool { return p.HasGoodDisk(v.Number) }) {
			numbers = append(numbers, v.Number)
		}
	}
	return numbers
}

func (c *change) members() []*nodeset.Node {
	return slices.DeleteFunc(slices.Clone(c.All), func(p *nodeset.Node) bool { return c.targets[p.NodeName].now == nil })
}

// allVolumes reports whether something holds on a machine for each volume that has data. It is false without such a volume.
func (c *change) allVolumes(p *nodeset.Node, holds func(*control.Device) bool) bool {
	return p.State != nil && len(c.volumes) > 0 && !slices.ContainsFunc(c.volumes, func(number int) bool {
		d := p.State.Device(uint32(number))
		return d == nil || !holds(d)
	})
}

func (c *change) isGood(p *nodeset.Node) bool {
	return c.allVolumes(p, func(d *control.Device) bool { return d.Info.DiskState == genl.UpToDate })
}

func (c *change) hasQuorum(p *nodeset.Node) bool {
	return c.allVolumes(p, func(d *control.Device) bool { return d.Info.HasQuorum })
}

// viewpoint returns the node whose view counts if the cluster is partitioned.
func (c *change) viewpoint() *nodeset.Node {
	rank := func(p *nodeset.Node) (rank int) {
		for _, counts := range []bool{c.hasQuorum(p), p.IsPrimary(), c.isGood(p), c.targets[p.NodeName].wanted != nil, p.State != nil} {
			rank *= 2
			if counts {
				rank++
			}
		}
		return rank
	}
	return slices.MaxFunc(c.members(), func(a, b *nodeset.Node) int { return cmp.Compare(rank(a), rank(b)) })
}

// presentWith returns the nodes that are connected to a node, also by way of others.
func (c *change) presentWith(first *nodeset.Node) (present []*nodeset.Node) {
	if first.State != nil {
		present = append(present, first)
	}
	for i := 0; i < len(present); i++ {
		for _, name := range present[i].PeerNames(nodeset.IsConnected) {
			if p := c.Find(name); p != nil && !slices.Contains(present, p) {
				present = append(present, p)
			}
		}
	}
	return present
}

func (c *change) observe() *reshape.Cluster {
	viewpoint := c.viewpoint()
	present := c.presentWith(viewpoint)
	quorum := c.Lead.Definition.Quorum
	if !c.Lead.Definition.SetsQuorum && viewpoint.State != nil && viewpoint.State.Quorum() == genl.QuorumMajority {
		quorum = forecast.Majority
	}
	cluster := &reshape.Cluster{Resource: c.Resource, Quorum: quorum, Redundancy: c.Lead.Definition.Redundancy,
		HasQuorum: c.hasQuorum(viewpoint) || len(c.volumes) == 0, Grows: c.grows(), Witness: witnessVote(viewpoint), IsFromFile: c.byFile()}
	for _, p := range c.All {
		t := c.targets[p.NodeName]
		n := reshape.Node{Name: p.NodeName, Member: t.now != nil, Reachable: p.Session != nil, Configured: t.now != nil && p.Own() != nil,
			Present: slices.Contains(present, p), Primary: p.IsPrimary(), Disk: c.diskText(t.now),
			Wanted: t.wanted != nil, WantedDisk: c.diskText(t.wanted), Blank: len(t.newDisks) > 0}
		n.Good = n.Present && c.isGood(p)
		n.Slots, n.SlotHolders = c.slotsOf(p)
		cluster.Nodes = append(cluster.Nodes, n)
		hasRecord := func(d control.Device) bool { return d.Stats.Guarantee == protocol.RecordPromise }
		cluster.HasRecord = cluster.HasRecord || n.Present && slices.ContainsFunc(p.Devices(), hasRecord)
	}
	// Among equal changes, those that bring a copy come first.
	slices.SortStableFunc(cluster.Nodes, func(a, b reshape.Node) int { return min(len(b.WantedDisk), 1) - min(len(a.WantedDisk), 1) })
	return cluster
}

// diskText names the disks that a host has for the volumes with data. Adding and removing a volume is left to adjust.
func (c *change) diskText(h *protocol.Host) string {
	numbers := c.volumes
	if len(numbers) == 0 {
		numbers = []int{c.Lead.Own().Volumes[0].Number}
	}
	var disks []string
	for _, number := range numbers {
		if v := h.Volume(number); v.Disk != "" {
			disks = append(disks, v.String())
		}
	}
	return strings.Join(disks, ", ")
}

// slotsOf returns the fewest bitmap slots that a disk of a machine has, and the peers that hold one.
func (c *change) slotsOf(p *nodeset.Node) (slots int, holders []string) {
	for _, d := range p.Devices() {
		if d.Facts.Slots > 0 && (slots == 0 || int(d.Facts.Slots) < slots) {
			slots = int(d.Facts.Slots)
		}
	}
	holdsSlot := func(d control.PeerDevice) bool { return d.Stats.Flags&uint32(md.PeerDeviceSeen) != 0 }
	for _, name := range p.PeerNames(func(conn *control.Connection) bool { return slices.ContainsFunc(conn.PeerDevices, holdsSlot) }) {
		holders = append(holders, c.Find(name).NodeName)
	}
	return slots, holders
}

// sizeOf returns the bytes of a volume.
func (c *change) sizeOf(number int) (bytes uint64) {
	for _, p := range c.members() {
		for _, d := range p.Devices() {
			if int(d.Volume) == number {
				bytes = max(bytes, d.Stats.Size<<9)
			}
		}
	}
	return bytes
}

// room returns the bytes that the smallest wanted disk has for the only volume. It is 0 if a disk does not report it,
// or if the option size sets the size.
func (c *change) room() uint64 {
	room := uint64(math.MaxUint64)
	for _, p := range c.All {
		switch t, devices := c.targets[p.NodeName], p.Devices(); {
		case c.diskText(t.wanted) == "":
		case slices.ContainsFunc(devices, func(d control.Device) bool { return d.Disk != nil && d.Disk.DiskSize != 0 }):
			return 0
		case len(t.newDisks) > 0:
			room = min(room, t.newDisks[0].Capacity())
		default:
			room = min(room, p.Capacity)
		}
	}
	return room
}

func (c *change) grows() bool {
	return !c.byFile() && len(c.volumes) == 1 && c.room() >= c.sizeOf(c.volumes[0])+noticeableRoom
}
