package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file judges how a Primary reports the loss of its peers' caches (rule 34). The oracle demands that a flush
// fails if an earlier write is gone. The check here demands that flushes don't fail without a cause.

// cacheLost tells the oracle that a disk has lost its volatile cache. The other nodes may later take over that disk's
// data, so unflushed writes may be lost everywhere.
func (w *World) cacheLost() { w.oracle.loseUnflushed(w.reportsLostCaches()) }

// hasCachedData reports whether a disk of the node has data that a power cut may lose. Cached meta data do not count,
// because no answered write may depend on them.
func (n *Node) hasCachedData() bool {
	isAtRisk := func(x write) bool { return len(x.data) > 0 && !x.durable }
	return slices.ContainsFunc(n.vols, func(v *Volume) bool { return slices.ContainsFunc(v.disk.cache, isAtRisk) })
}

// reportsLostCaches reports whether rule 34 is in force: each node knows that its peers run urbd, all use protocol C,
// there is only one Primary, and the Primary's flushes wait for the peers.
func (w *World) reportsLostCaches() bool {
	for _, l := range w.links {
		if l.Features&wire.FFStanding == 0 || l.other.Version != 0 && l.other.Features&wire.FFStanding == 0 {
			return false
		}
	}
	for _, n := range w.Nodes {
		if n.net.Protocol != replication.ProtocolC {
			return false
		}
	}
	return !w.localFlush && !w.oracle.two
}

// forgetCaches is called when the node's machine goes down. It drops the notes that say which disks have kept their
// caches, because those notes do not survive a reboot.
func (n *Node) forgetCaches() {
	clear(n.keptCaches)
	n.w.cacheDoubtedAt = n.w.now
}

// noteWhetherKept updates Volume.wasEverKept from a core's cache note. After its first boot a node cannot tell whether
// its disk has lost a cache, and the target of a resync inherits that doubt from its source. So a note of doubt resets
// wasEverKept only while another attached disk is still in doubt from the first boot.
func (n *Node) noteWhetherKept(x replication.CacheNote) {
	isInFirstDoubt := func(v *Volume) bool { return v.num == x.Vol && v.attached && !v.wasEverKept }
	hasFirstDoubt := func(o *Node) bool { return o != n && slices.ContainsFunc(o.vols, isInFirstDoubt) }
	if x.Kept || slices.ContainsFunc(n.w.Nodes, hasFirstDoubt) {
		n.volume(x.Vol).wasEverKept = x.Kept
	}
}

// hasDiskUnusedSinceBoot reports whether the data of a good disk of the volume have been in doubt since the life began.
// Its node cannot tell that first boot from a power cut, and the doubt lasts until the disk is used (rule 34). This
// function takes the core's word for that, so it would not notice a core that never ends the doubt.
func (w *World) hasDiskUnusedSinceBoot(vol uint16) bool {
	return slices.ContainsFunc(w.Nodes, func(n *Node) bool {
		v := n.volume(vol)
		return !v.wasEverKept && n.Core != nil && v.Disk() == state.UpToDate
	})
}

// followOwedWrites tracks which lost writes the node's flushes have to report. A newly promoted Primary need not report
// earlier losses, unless it resumes after a change of engine. The life fails if a node reports lost writes although no
// machine has lost power and no flush has failed in the whole life, and no good disk is in doubt from its first boot.
func (n *Node) followOwedWrites(t *replication.Transition) {
	switch {
	case t.Kind == replication.StRole && state.Role(t.To) == state.Primary && !n.resumed:
		n.w.oracle.forgive(n.ID)
	case t.Kind == replication.StWritesLost && n.w.cacheDoubtedAt == 0 && !n.w.hasDiskUnusedSinceBoot(uint16(t.Vol)):
		n.w.failf("node %d fails its flushes, although no machine has lost its power and no disk has failed a flush", n.ID)
	}
}
