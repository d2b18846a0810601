package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file checks that the nodes of a pair refuse each other only for a valid reason. The simulated operator repairs
// every reported split brain, so a false report would otherwise go unnoticed.

// refused fails the run if tr shows that n refuses its peer's data without a valid reason. The transition names no
// volume, so a reason in any volume is enough here. splitReported asks for a reason in the volume concerned.
func (t *truths) refused(n *Node, tr *replication.Transition) {
	split := tr.Cause == state.CauseSplitBrain
	if !split && tr.Cause != state.CausePeerLacksData {
		return
	}
	for vol, x := range t.vols {
		if v := n.volume(vol); split && x.mayBeSplit(v) || !split && x.mayLackShownData(v) {
			return
		}
	}
	t.w.failf("node %d refuses the other's data, though only one node was Primary: %s\n%s", n.ID, tr.Why, t.w.Dump())
}

// splitReported fails the run if n runs the handler split-brain for a volume that has no reason for it.
func (t *truths) splitReported(n *Node, h replication.Handler) {
	if t == nil || h.Name != "split-brain" {
		return
	}
	if vol := uint16(h.Vol); !t.vols[vol].mayBeSplit(n.volume(vol)) {
		t.w.failf("node %d reports split brain in volume %d, though only one node was Primary\n%s", n.ID, vol, t.w.Dump())
	}
}

// mayBothHaveOwnData reports whether only an operator can choose between the data of the nodes. It also returns true
// while a node is dead, because the other reasons cannot be checked then.
func (x *divergedOracles) mayBothHaveOwnData(v *Volume) bool {
	return v.n.Core == nil || v.other().n.Core == nil || x.ruled == [2]bool{true, true} || x.wrote(v.num, 0) && x.wrote(v.num, 1)
}

// mayBeSplit reports whether the nodes have a reason to find a split brain in the volume.
func (x *divergedOracles) mayBeSplit(v *Volume) bool {
	return x.mayBothHaveOwnData(v) || x.unfinished(v) || x.unfinished(v.other()) || x.forgotItsDefeat(v) || x.forgotItsDefeat(v.other())
}

// mayLackShownData reports whether the node of v has a reason to doubt that its peer has what applications saw. The
// peer may have no good disk with all answered writes. Or the node began a generation alone, and has no disk to prove
// that it answered no write in that generation. DRBD refuses then too.
func (x *divergedOracles) mayLackShownData(v *Volume) bool {
	return x.mayBothHaveOwnData(v) || !v.other().complete() || x.began[v.n.ID] && v.Disk() < state.Inconsistent ||
		v.lostDiskInAResync84() || v.missedItsGeneration84()
}

// forgotItsDefeat tells whether a disk still has the generation with which it lost the last split brain. It was
// detached before it had stored the decision, so that split brain is reported again.
func (x *divergedOracles) forgotItsDefeat(v *Volume) bool {
	f, err := mdfile.Open(v.place)
	return err == nil && x.defeated[v.n.ID] != 0 && uuid.Same(f.Super.CurrentUUID, x.defeated[v.n.ID])
}

// lostDiskInAResync84 tells whether a node has lost its source and then its disk, as the target of a
// resync in DRBD 8.4's dialect. It still shows the generation of that resync, which is the source's
// bitmap UUID, and so refuses the source until it is demoted. DRBD 8.4 does the same.
func (v *Volume) lostDiskInAResync84() bool {
	d, _ := v.status()
	_, source := v.other().status()
	return v.n.w.linkOf(v.n, v.other().n).Version < 118 && d.Disk < state.Inconsistent &&
		uuid.Same(d.ExposedUUID, v.n.w.truths.vols[v.num].syncUUID[v.n.ID]) && uuid.Same(d.ExposedUUID, source.BitmapUUID)
}

// missedItsGeneration84 tells whether a node was promoted without a disk in DRBD 8.4's dialect, and was cut off before
// it heard of the generation that its peer began for that. docs/internals/protocol.md has this limit at
// lostdisk.Drawn.
func (v *Volume) missedItsGeneration84() bool {
	d, _ := v.status()
	_, other := v.other().status()
	return v.n.w.linkOf(v.n, v.other().n).Version < 118 && d.Disk < state.Inconsistent &&
		v.n.w.truths.vols[v.num].promotedWithoutDisk[v.n.ID] && uuid.Same(d.ExposedUUID, other.BitmapUUID)
}

// unfinished reports whether v is the source of an unfinished resync, and has died or has lost its disk. The meta
// data of such a source mark the writes that were in flight in the same way as writes that it answered alone.
func (x *divergedOracles) unfinished(v *Volume) bool {
	_, p := v.status()
	return p.BitmapUUID != 0 && x.sourcing[v.n.ID] && (v.n.incarnation != x.runs[v.n.ID] || x.cutShort[v.n.ID])
}

// noteGoodPeer is called when the node of v sees its peer's disk become UpToDate. A resync from v has succeeded if the
// node has dropped its bitmap UUID by then.
func (x *divergedOracles) noteGoodPeer(v *Volume) {
	if _, p := v.status(); p.BitmapUUID == 0 && v.Disk() == state.UpToDate {
		x.sourcing[v.n.ID] = false
	}
}

// wrote reports whether the oracle of node has an acknowledged write, begun after the nodes parted, that the other
// node's oracle does not have as acknowledged.
func (x *divergedOracles) wrote(vol uint16, node uint8) bool {
	other := x.of[1-node].vols[vol]
	for s, l := range x.of[node].vols[vol].all {
		for i := range l {
			if l[i].acked && l[i].begin > x.parted && !acknowledged(other.written(s), l[i].begin) {
				return true
			}
		}
	}
	return false
}

func acknowledged(l []version, begin uint64) bool {
	for i := range l {
		if l[i].begin == begin && l[i].acked {
			return true
		}
	}
	return false
}

// complete reports whether the disk is UpToDate and has every answered write.
func (v *Volume) complete() bool {
	if v.Disk() < state.UpToDate {
		return false
	}
	_, _, ok := v.truth().lost(v.num, v.disk.now.data)
	return ok
}
