package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the one-off jobs that resize a volume or its activity log while the cluster is in any state. A volume
// grows by its option size, or because its backing devices are enlarged one after the other.

// leaveRoomToGrow hides the end of each backing device, so that the devices can be enlarged later. It applies only to
// runs with one small volume and without the option size.
func (s *clusterRun) leaveRoomToGrow() {
	if s.Conf.Volumes != 1 || s.Conf.Disk.DiskSize != 0 || s.Conf.Sectors != 2048 {
		return
	}
	s.usesOwnSize, s.Conf.Sectors = true, s.Conf.Sectors-2*growth
	for _, n := range s.Nodes {
		n.vols[0].unmade = n.vols[0].disk.sectors() - s.Conf.Sectors
		n.used = min(n.used, s.Conf.Sectors) // The oracle expects zeroes in new space.
	}
}

// room returns how many sectors of data the backing device offers.
func (v *Volume) room() unit.Sector { return v.disk.sectors() - v.unmade }

// capacity returns what the daemon measures for a resize, or nil if no disk is attached.
func (v *Volume) capacity() *replication.Capacity {
	if !v.attached {
		return nil
	}
	return &replication.Capacity{Layout: v.layout, Ring: v.ring, MaxSize: min(v.layout.MaxData, v.room())}
}

// growNow raises the option size or enlarges the backing device of n, and begins a resize there. Applications use the
// new space as soon as their own node has it.
func (s *clusterRun) growNow(n *Node) {
	v, to := n.vols[0], s.Conf.Disk.DiskSize+growth
	switch {
	case !s.promised && !s.spare(n):
	case s.Conf.Disk.DiskSize != 0 && to <= v.room():
		s.Cover["the option size is raised in any state"]++
		s.Conf.Disk.DiskSize, s.usesOwnSize = to, true
		n.Command(replication.Command{Kind: replication.CmdResize, Size: to, Force: s.dice.Chance(0.5)})
	case v.unmade >= growth:
		s.Cover["a backing device is enlarged"]++
		v.unmade -= growth
		n.Command(replication.Command{Kind: replication.CmdResize, Capacity: v.capacity()})
	}
}

// enlargeLikeOthers gives a new disk at least the room of every other one.
func (s *clusterRun) enlargeLikeOthers(n *Node) {
	for _, o := range s.Nodes {
		n.vols[0].unmade = min(n.vols[0].unmade, o.vols[0].unmade)
	}
}

// checkRoomEverywhere fails if a good disk grows beyond the backing device of a node whose disk all others have seen.
func (s *clusterRun) checkRoomEverywhere(n *Node) {
	d, _ := n.vols[0].status()
	isTooSmall := func(o *Node) bool { return !s.client(o) && o.vols[0].room() < d.Size && s.isKnownToAll(o) }
	if d.Disk == state.UpToDate && slices.ContainsFunc(s.Nodes, isTooSmall) {
		s.failf("node %d has grown to %d sectors, for which another disk has no room\n%s", n.ID, d.Size, s.Dump())
	}
}

// isKnownToAll reports whether the meta data of all other disks say that n has a disk.
func (s *clusterRun) isKnownToAll(n *Node) bool {
	return !slices.ContainsFunc(s.peersOf(n), func(o *Node) bool {
		f, err := mdfile.Open(o.vols[0].place)
		return !s.client(o) && (err != nil || f.Super.Peers[n.ID].Flags&md.PeerDeviceSeen == 0)
	})
}

// wantedSize returns the size that the operator expects in the end.
func (s *clusterRun) wantedSize() (size unit.Sector) {
	if s.Conf.Disk.DiskSize != 0 {
		return s.Conf.Disk.DiskSize
	}
	for _, n := range s.Nodes {
		size = max(size, n.vols[0].room())
	}
	return size
}

// isSmall reports whether n is running and its volume is still smaller than wantedSize.
func (s *clusterRun) isSmall(n *Node) bool {
	if !s.usesOwnSize || n.Core == nil {
		return false
	}
	d, _ := n.vols[0].status()
	return d.Size < s.wantedSize()
}

// noteUnequalSizes lets nodes refuse each other's sizes for the next refusalTakes, if a connection changes its state
// while some running node does not have the size that the operator wants.
func (s *clusterRun) noteUnequalSizes(t *replication.Transition) {
	differs := func(n *Node) bool {
		if n.Core == nil {
			return false
		}
		d, _ := n.vols[0].status()
		return d.Size != s.wantedSize()
	}
	if t.Kind == replication.StConn && s.usesOwnSize && slices.ContainsFunc(s.Nodes, differs) {
		s.sizesToleratedUntil = s.now + refusalTakes
	}
}

// mayBeRefusedForSize reports whether differing sizes may explain why a connection ended. A peer refuses a connection
// if a resize has not reached all nodes, or if the peer's disk is of day 0 and larger than this node's backing device.
// The refused node does not hear the reason, so any refusal by a peer counts shortly after noteUnequalSizes has seen
// a node of another size.
func (s *clusterRun) mayBeRefusedForSize(cause state.Cause) bool {
	isRefused := cause == state.CausePeerRefuses || cause == state.CausePeerDiskTooSmall || cause == state.CausePeerDeviceSmaller
	return s.now < s.sizesToleratedUntil && (s.Conf.Disk.DiskSize != 0 || s.preset != 0) && isRefused
}

// finishGrowth enlarges the remaining backing devices, and repeats a resize that has not reached all nodes.
func (s *clusterRun) finishGrowth() {
	size := s.Conf.Disk.DiskSize
	for _, n := range s.Nodes {
		s.enlargeLikeOthers(n)
		if !s.client(n) && slices.ContainsFunc(s.Nodes, s.isSmall) {
			s.Try(n, replication.Command{Kind: replication.CmdResize, Size: size, Force: size != 0, Capacity: n.vols[0].capacity()})
			s.Run(Second) // The other nodes refuse a new resize until they have heard that this resize has ended.
		}
	}
}

// reshapeLog gives external meta data an activity log of another size, as resize --al-stripes does. That moves the
// bitmap.
func (s *clusterRun) reshapeLog(n *Node) {
	v := n.vols[s.dice.Intn(len(n.vols))]
	if !s.Conf.Meta.External || !v.attached || n.awaits(replication.CmdResize) || n.shell != nil {
		return
	}
	shape, k := v.shape, v.capacity()
	shape.Ring = actlog.Ring{Stripes: 1 << s.dice.Intn(3), StripeBlocks: 8}
	layout, err := shape.Layout()
	if err != nil {
		s.failf("node %d: %v", n.ID, err)
	}
	s.Cover["an activity log is reshaped"]++
	k.Layout, k.Ring = layout, shape.Ring
	r := n.Command(replication.Command{Kind: replication.CmdResize, Vol: int(v.num), Size: s.Conf.Disk.DiskSize, Capacity: k})
	r.then = append(r.then, func(*Pending) { v.readLayout() })
}
