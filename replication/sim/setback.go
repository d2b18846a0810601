package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/record"
)

// This file rolls disks and votes back to older copies, as restoring the snapshot of a virtual machine does (rules
// DiskRollback and VoteCounter).

// images are copies of the disks of one node.
type images map[*Disk]content

func (n *Node) takeImages() images {
	all := images{}
	for _, v := range n.vols {
		for _, d := range v.disks() {
			all[d] = d.now.clone()
		}
	}
	return all
}

// restore puts the images back. The node must not have its disks attached.
func (n *Node) restore(all images) {
	n.wasSetBack = true
	for d, image := range all {
		d.now, d.stable, d.cache = image.clone(), image.clone(), nil
		d.expectedChecksums.isStored = false // The image has the checksums of its own time, and may have its region open.
	}
}

// checkVoteKept fails the run if a node is about to replace a sound vote of the present record with a new one, although
// nothing was ever restored there (rule VoteCounter).
func (v *Volume) checkVoteKept(next []byte) {
	was, _ := record.DecodeVote(v.vote.data)
	is, _ := record.DecodeVote(next)
	if was.Record.Exists() && was.Record.Incarnation == is.Record.Incarnation && was.Identity != is.Identity && !v.n.wasSetBack && !v.vote.isWithheld {
		v.n.w.failf("node %d gives up its vote of volume %d, which was never set back", v.n.ID, v.num)
	}
}

// checkSetBack fails the run if a node reports that its disk was rolled back, although no image was ever restored there.
func (n *Node) checkSetBack(t *replication.Transition) {
	if t.Kind == replication.StSetBack && !n.wasSetBack {
		n.w.failf("node %d says that its disk was set back, but it never was", n.ID)
	}
}

// setBack copies the disks of a node, which is down or is running, lets the node go on, and later restores the copy.
// Nodes that take each other for kernels are spared, because they compare no sequence numbers and could not notice it.
func (s *clusterRun) setBack(n *Node) {
	if s.areKernels() || !s.spare(n) || slices.Contains(s.inUse(), n) || s.client(n) {
		return
	}
	settled := func() bool { return s.Quiet() && s.spare(n) && s.idle() }
	before, _ := n.vols[0].status()
	var old images
	if s.dice.Chance(0.5) {
		s.applications()
		s.Run(s.dice.Between(0, 2e6))
		old = n.takeImages()
	} else {
		s.down(n)
		if n.Core == nil {
			old = n.takeImages()
			s.Restart(n)
		} else {
			return
		}
	}
	s.within(60*Second, settled)
	s.applications()
	if !s.within(60*Second, settled) {
		return
	}
	// The peers hear of an activity log transaction within a tenth of a second.
	s.Run(Second / 5)
	// The volume must not have grown meanwhile, because a client would refuse the smaller image.
	if now, _ := n.vols[0].status(); !settled() || now.Size != before.Size {
		return
	}
	s.down(n)
	if n.Core != nil {
		return
	}
	s.Cover["image restored"]++
	defer func(was bool) { s.comparesDisks = was }(s.comparesDisks)
	// No bits mark the blocks that the image lacks until the nodes detect that the disk was rolled back.
	s.comparesDisks = false
	n.restore(old)
	s.Restart(n)
	s.await("the restored node is in sync", settled)
	for _, v := range n.vols {
		differs := func(o *Node) bool { return !s.client(o) && !slices.Equal(v.disk.now.data, o.vols[v.num].disk.now.data) }
		if slices.ContainsFunc(s.Nodes, differs) {
			s.failf("node %d was set back to an older image, and nobody has noticed\n%s", n.ID, s.Dump())
		}
	}
}
