package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// This file checks how a Primary reports the loss of its peers' caches (rule LostCache). The oracle demands that a
// flush fails if an earlier write is gone. The check here demands that flushes don't fail without a cause.

// cacheLost tells the oracle that a disk has lost its volatile cache. The other nodes may later take over that disk's
// data, so unflushed writes may be lost everywhere.
func (w *World) cacheLost() { w.oracle.loseUnflushed(w.reportsLostCaches()) }

// loseCache tells the oracle that the disk of v is about to lose its volatile cache. That explains the loss of only the
// unflushed writes to the sectors which are in that cache. Cached meta data do not count, because no answered write may
// depend on them. The Primaries in keepers have to go on reading those writes.
func (v *Volume) loseCache(keepers nodes.Set) {
	w := v.n.w
	w.oracle.release(v.num, v.n.ID)
	for _, x := range v.disk.cache {
		if len(x.data) > 0 && !x.durable {
			w.oracle.loseSectors(v.num, x.sector, len(x.data), w.reportsLostCaches(), keepers)
		}
	}
}

// loseCacheByFlush is loseCache for a flush that fails. No Primary is held to its own data then, because it may read
// from that disk until the error is reported (rule FailedFlush).
func (v *Volume) loseCacheByFlush() {
	for _, n := range v.n.w.Nodes {
		v.n.w.oracle.release(v.num, n.ID)
	}
	v.loseCache(0)
}

// otherPrimariesWithData returns the other nodes that are Primary, and have an UpToDate disk for the volume.
func (v *Volume) otherPrimariesWithData() (all nodes.Set) {
	for _, n := range v.n.w.Nodes {
		if o := n.volume(v.num); o != v && n.Core != nil && n.Core.Primary() && o.isRunning() && o.Disk() == state.UpToDate {
			all |= nodes.Of(int(n.ID))
		}
	}
	return all
}

// endLostCacheDuty ends the duty of a Primary to read the writes that another disk has lost with its cache. That duty
// lasts until the node's role or the state of its disk changes. A node that has died gets here by its next attach.
func (n *Node) endLostCacheDuty(t *replication.Transition) {
	for _, v := range n.vols {
		if t.Kind == replication.StRole || t.Kind == replication.StDisk && uint16(t.Vol) == v.num {
			n.w.oracle.release(v.num, n.ID)
		}
	}
}

// reportsLostCaches reports whether rule LostCache is in force: each node knows that its peers run urbd, all use
// protocol C, there is only one Primary, and the Primary's flushes wait for the peers.
func (w *World) reportsLostCaches() bool {
	for _, l := range w.links {
		if !l.isOfUrbd9() || l.other.Version != 0 && !l.other.isOfUrbd9() {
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
	for _, v := range n.vols {
		v.disk.suspect()
	}
}

// followOwedWrites tracks which lost writes the node's flushes have to report. A newly promoted Primary need not report
// earlier losses, unless it resumes after a change of engine. The run fails if a node reports lost writes although none
// of the disks with which it goes on is suspect.
func (n *Node) followOwedWrites(t *replication.Transition) {
	switch {
	case t.Kind == replication.StRole && state.Role(t.To) == state.Primary && !n.resumed:
		n.w.oracle.forgive(n.ID)
	case t.Kind == replication.StWritesLost && !n.volume(uint16(t.Vol)).reliesOnSuspectDisk():
		n.w.failf("node %d fails the flushes of volume %d, although none of its good disks can have lost a cache\n%s", n.ID, t.Vol, n.w.Dump())
	}
}
