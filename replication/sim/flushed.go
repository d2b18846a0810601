package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// localFlush reports whether the nodes of a run answer a flush as DRBD does, as soon as the Primary's disk has done
// it.
func localFlush(seed uint64) bool { return seed%4 == 3 }

// journal tells whether the applications of a run flush after nearly each write.
func journal(seed uint64) bool { return seed%10 == 6 }

// logged returns the operation to submit in place of op. In a run with journalling applications (see journal), writes
// and flushes mostly alternate. In other runs logged returns op.
func (v *Volume) logged(op replication.Op, rng *Rand) replication.Op {
	if !v.n.w.journal || rng.Chance(0.1) {
		return op
	}
	v.logs = !v.logs
	if v.logs {
		return replication.OpWrite
	}
	return replication.OpFlush
}

// calm reports whether a flush of a pair's volume must make the data stable on both disks. That holds while two
// UpToDate disks replicate under protocol C. It is not demanded with local flushes, during a migration, or if each node
// has an oracle of its own.
func (v *Volume) calm() bool {
	if len(v.n.w.Nodes) != 2 {
		return false
	}
	n, o := v.n, v.other()
	return !n.w.localFlush && !n.w.migrating && n.w.truths == nil && n.net.Protocol == replication.ProtocolC && o.n.Core != nil &&
		v.Repl() == state.Established && o.Repl() == state.Established && v.Disk() == state.UpToDate && o.Disk() == state.UpToDate
}

// flushedHere checks the peer's disk when a flush is answered. No flushed write may be missing there if both nodes lose
// power now and the Primary never comes back. The check is skipped if a state has changed since the flush began.
func (v *Volume) flushedHere(op *operation) {
	w := v.n.w
	if op.changes != w.changes || !v.calm() {
		return
	}
	if w.Cover["a stream stalls"] > 0 && !v.countsOn(v.other().n) {
		return // The Primary has left the peer's disk behind, and a stalled stream may keep the peer from knowing.
	}
	w.Cover["flushed on both"]++
	r, disk := w.oracle.vols[v.num], v.other().disk
	look := func(s unit.Sector) {
		l := r[s]
		if int(s) >= len(disk.stable.data) {
			return
		}
		for i := range l {
			if l[i].value == disk.stable.data[s] && !replaced(l, i, func(x *version) bool { return x.acked && x.end < op.begin }) {
				return
			}
		}
		w.failf("node %d: a flush of volume %d was answered, and sector %d is %x on the other's disk: %s", v.n.ID, v.num, s, disk.stable.data[s], printVersions(l))
	}
	if loose := w.oracle.loose[v.num]; loose != nil {
		for s := range loose {
			look(s)
		}
		return
	}
	for s := range r.all {
		look(s)
	}
}
