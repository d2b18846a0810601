package sim

import (
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file checks that the nodes of a pair refuse each other only for a valid reason. The simulated operator repairs
// every reported split brain, so a false report would otherwise go unnoticed.

// refused fails the life if tr shows that n refuses its peer's data without a valid reason. A reason in any one volume
// is enough, and nothing is checked while either node is dead.
func (t *truths) refused(n *Node, tr *replication.Transition) {
	split := tr.Why == uuid.ReasonSplitBrain.String()
	if !split && !strings.HasPrefix(tr.Why, "Can only connect to data") {
		return
	}
	for vol, x := range t.vols {
		if t.w.Nodes[0].Core == nil || t.w.Nodes[1].Core == nil || x.ruled == [2]bool{true, true} || x.wrote(vol, 0) && x.wrote(vol, 1) {
			// A node is dead, or both nodes may have data of their own, between which only an operator can choose.
			return
		}
		v := n.volume(vol)
		if !split && (!v.other().complete() || x.began[n.ID] && v.Disk() < state.Inconsistent) {
			// The peer has no good disk with all answered writes. Or this node began a generation alone, and has no
			// disk to prove that it answered no write in that generation. DRBD refuses then too.
			return
		}
		if !split && (v.lostDiskInAResync84() || v.missedItsGeneration84()) {
			return
		}
		if split && (x.unfinished(v) || x.unfinished(v.other()) || x.forgotItsDefeat(v) || x.forgotItsDefeat(v.other())) {
			return
		}
	}
	t.w.failf("node %d refuses the other's data, though only one node was Primary: %s\n%s", n.ID, tr.Why, t.w.Dump())
}

// forgotItsDefeat tells whether a disk still has the generation with which it lost the last split brain. It was
// detached before it had stored the decision, so that split brain is reported again.
func (x *schism) forgotItsDefeat(v *Volume) bool {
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
// it heard of the generation that its peer began for that. "Pairs" in docs/internals/protocol-cases.md names this limit.
func (v *Volume) missedItsGeneration84() bool {
	d, _ := v.status()
	_, other := v.other().status()
	return v.n.w.linkOf(v.n, v.other().n).Version < 118 && d.Disk < state.Inconsistent &&
		v.n.w.truths.vols[v.num].promotedWithoutDisk[v.n.ID] && uuid.Same(d.ExposedUUID, other.BitmapUUID)
}

// unfinished reports whether v may be the source of an unfinished resync that has died or has lost its disk. The meta
// data of such a source mark the writes that were in flight in the same way as writes that it answered alone. After a
// death, any bitmap UUID is taken as the sign of such a resync.
func (x *schism) unfinished(v *Volume) bool {
	_, p := v.status()
	return p.BitmapUUID != 0 && (v.n.life != x.lives[v.n.ID] || x.cutShort[v.n.ID])
}

// wrote reports whether the oracle of node has an acknowledged write, begun after the nodes parted, that the other
// node's oracle does not have as acknowledged.
func (x *schism) wrote(vol uint16, node uint8) bool {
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
