package sim

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file checks invariants DirtyBits and CompleteGeneration of the lower layer while a run goes on. Each block in
// which two disks differ has a bit on one of them or is still being written, and a current disk has every answered
// write. A breach seldom shows at the end of a run, because a repeated write or the resync of an activity log covers it
// up.

// checkDifferencesAfter checks a volume when its node has dropped bits, or its disk has become UpToDate.
func (s *clusterRun) checkDifferencesAfter(n *Node, t *replication.Transition) {
	if t.Kind == replication.StSyncDone || t.Kind == replication.StDisk && state.Disk(t.To) == state.UpToDate {
		s.checkDifferences(n.volume(uint16(t.Vol)), s.Nodes)
		s.checkCache(n.volume(uint16(t.Vol)))
	}
}

// checkAllDifferences checks all volumes of all nodes.
func (s *clusterRun) checkAllDifferences() {
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			s.checkDifferences(v, s.Nodes[n.ID+1:])
		}
	}
}

// checkDifferences compares a disk with the attached disks of some nodes.
func (s *clusterRun) checkDifferences(v *Volume, others []*Node) {
	for _, o := range others {
		if w := o.volume(v.num); s.comparesDisks && o != v.n && v.isRunning() && w.isRunning() {
			s.checkTwoDisks(v, w)
		}
	}
}

// isRunning reports whether a core has the disk in use. A failed flush counts as a power cut of the disk (rule
// FailedFlush), also while the core has not heard of it. As after any power cut, the differences may then be only in
// the activity log, and the next attach turns them into bits.
func (v *Volume) isRunning() bool {
	return v != nil && v.n.Core != nil && v.attached && !v.hasUnreportedCacheLoss()
}

// hasUnreportedCacheLoss reports whether the disk has dropped its cache with an error that has not reached the
// core yet. The disk may be slow to report the error, or the daemon may be paused.
func (v *Volume) hasUnreportedCacheLoss() bool {
	at := v.disk.reportsLossAt
	return v.n.w.now < at || slices.ContainsFunc(v.n.late, func(ev replication.Event) bool { return ev.Errno != 0 && ev.Now == at })
}

// checkTwoDisks fails the run if two disks differ in a sector that neither core knows may differ. It checks only
// consistent disks of the same generation. Between other disks, a resync source may offer more blocks than it has
// marked.
func (s *clusterRun) checkTwoDisks(v, w *Volume) {
	a, b := v.disk.now.data, w.disk.now.data
	for i := nextDifference(a, b, 0); i >= 0; i = nextDifference(a, b, i+1) {
		at := unit.Sector(i)
		if v.n.Core.MayDiffer(v.num, w.n.ID, at) || w.n.Core.MayDiffer(v.num, v.n.ID, at) {
			continue
		}
		if min(v.Disk(), w.Disk()) >= state.Outdated && v.gen() == w.gen() {
			s.failf("volume %d differs at sector %d, and no bit says so: %x on node %d, %x on node %d\n%s", v.num, i, a[i], v.n.ID, b[i], w.n.ID, s.Dump())
		}
		return
	}
}

// nextDifference returns the first sector from i on in which two disks differ, or -1.
func nextDifference(a, b []uint64, i int) int {
	const run = 64 // Whole arrays are compared much faster than their elements.
	for end := min(len(a), len(b)); i < end; i++ {
		if i%run == 0 && i+run <= end && *(*[run]uint64)(a[i:]) == *(*[run]uint64)(b[i:]) {
			i += run - 1
		} else if a[i] != b[i] {
			return i
		}
	}
	return -1
}

// checkCurrentDisks checks invariant CompleteGeneration under a record: a consistent disk that is current has every
// answered write. Any such disk could be promoted.
func (s *clusterRun) checkCurrentDisks() {
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			s.checkCache(v)
			if s.comparesDisks && s.promised && v.isRunning() && s.differsFromAnother(v) && v.Disk() >= state.Outdated && s.isCurrent(v) {
				s.oracle.check(s.World, v.num, v.disk.now.data, fmt.Sprint("the current disk of node ", n.ID))
			}
		}
	}
}

// isCurrent reports whether a disk's generation equals or descends from both the generation of the last answered write
// and the generation of the last answered flush.
func (s *clusterRun) isCurrent(v *Volume) bool {
	flushed := s.flushedIn[v.num]
	return s.ancestry.good(v) && (flushed == 0 || s.ancestry.descendsFrom(v.gen(), flushed))
}

// checkCache checks that a current disk would keep every flushed write if it lost its power now.
func (s *clusterRun) checkCache(v *Volume) {
	if !s.comparesDisks || !s.promised || !v.isRunning() || len(v.disk.cache) == 0 || v.Disk() < state.Outdated || !s.isCurrent(v) {
		return
	}
	if s.Conf.Net.TwoPrimaries {
		return // A flush covers only the writes of its own Primary, and the oracle does not tell those apart.
	}
	now, stable := v.disk.now.data, v.disk.stable.data
	for i := nextDifference(now, stable, 0); i >= 0; i = nextDifference(now, stable, i+1) {
		versions := s.oracle.vols[v.num][i]
		isKept := len(versions) == 0
		for k := range versions {
			isKept = isKept || versions[k].value == stable[i] && !replaced(versions, k, func(x *version) bool { return x.stable })
		}
		if !isKept {
			s.failf("volume %d has a flushed write to sector %d only in the cache of node %d, above %x: %s\n%s", v.num, i, v.n.ID, stable[i], printVersions(versions), s.Dump())
		}
	}
}

// differsFromAnother reports whether the data of v differ from those of another disk. To save time, checkCurrentDisks
// skips a disk that equals all others. A write that all disks lack is still found at the end of the run, unless it has
// been overwritten by then.
func (s *clusterRun) differsFromAnother(v *Volume) bool {
	return slices.ContainsFunc(s.Nodes, func(o *Node) bool {
		w := o.volume(v.num)
		return o != v.n && w != nil && !s.client(o) && nextDifference(v.disk.now.data, w.disk.now.data, 0) >= 0
	})
}
