package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file checks invariant 1 of the lower layer while a life goes on: each block in which two disks differ has a bit
// on one of them, or is still being written. A missing bit seldom shows at the end of a life, because a repeated
// write or the resync of an activity log covers it up.

// judgeDifferencesAfter checks a volume when its node has dropped bits, or its disk has become UpToDate.
func (s *saga) judgeDifferencesAfter(n *Node, t *replication.Transition) {
	if t.Kind == replication.StSyncDone || t.Kind == replication.StDisk && state.Disk(t.To) == state.UpToDate {
		s.judgeDifferences(n.volume(uint16(t.Vol)))
	}
}

// judgeAllDifferences checks all volumes of all nodes.
func (s *saga) judgeAllDifferences() {
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			s.judgeDifferences(v)
		}
	}
}

// judgeDifferences compares a disk with the other attached ones.
func (s *saga) judgeDifferences(v *Volume) {
	for _, o := range s.Nodes {
		if w := o.volume(v.num); s.comparesDisks && o != v.n && v.isRunning() && w.isRunning() {
			s.judgeTwoDisks(v, w)
		}
	}
}

func (v *Volume) isRunning() bool { return v != nil && v.n.Core != nil && v.attached }

// judgeTwoDisks looks only at consistent disks of one generation. Between others the source may offer more than its bits.
func (s *saga) judgeTwoDisks(v, w *Volume) {
	a, b := v.disk.now.data, w.disk.now.data
	for i := range min(len(a), len(b)) {
		at := unit.Sector(i)
		if a[i] == b[i] || v.n.Core.MayDiffer(v.num, w.n.ID, at) || w.n.Core.MayDiffer(v.num, v.n.ID, at) {
			continue
		}
		if min(v.Disk(), w.Disk()) >= state.Outdated && v.gen() == w.gen() {
			s.failf("volume %d differs at sector %d, and no bit says so: %x on node %d, %x on node %d\n%s", v.num, i, a[i], v.n.ID, b[i], w.n.ID, s.Dump())
		}
		return
	}
}
