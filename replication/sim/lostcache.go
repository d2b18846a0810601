package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file judges how a Primary reports the loss of its peers' caches (rule 34). The oracle demands that a flush
// fails if an earlier write is gone. The check here demands that flushes don't fail without a cause.

// cacheLost tells the oracle that a disk has lost its volatile cache, and that its data may be the ones that count.
func (w *World) cacheLost() { w.oracle.loseUnflushed(w.reportsLostCaches()) }

// reportsLostCaches reports whether rule 34 is in force: all nodes know each other for urbd, there is only one
// Primary, and its flushes wait for the peers.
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

// forgetCaches is called when the node's machine goes down. Its notebook ends with it.
func (n *Node) forgetCaches() {
	clear(n.keptCaches)
	n.w.cacheDoubtedAt = n.w.now
}

// noteWhetherKept follows the doubt of the first boot. The target of a resync takes that doubt over from its source.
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

// followOwedWrites applies a change of the node's state to what its flushes have to report.
func (n *Node) followOwedWrites(t *replication.Transition) {
	switch {
	case t.Kind == replication.StRole && state.Role(t.To) == state.Primary && !n.resumed:
		n.w.oracle.forgive(n.ID)
	case t.Kind == replication.StWritesLost && n.w.cacheDoubtedAt == 0 && !n.w.hasDiskUnusedSinceBoot(uint16(t.Vol)):
		n.w.failf("node %d fails its flushes, although no machine has lost its power and no disk has failed a flush", n.ID)
	}
}
