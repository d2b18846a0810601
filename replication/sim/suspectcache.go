package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file tracks the suspect disks: those that may have lost a cache, and that no Primary has evaluated yet (rule
// LostCache). Only such a disk gives a Primary a reason to fail its flushes. The simulator works that out by itself,
// and does not ask the cores.

// trust is what is known of a disk's cache. A new disk is suspect, because a node cannot tell its first boot from a
// power cut.
type trust struct {
	isTrusted   bool
	suspectedAt uint64 // This is the oracle's clock when the disk last became suspect.
	hasFailed   bool   // A flush has failed since the last attach, so the disk stays suspect.
}

// suspect notes that the data of the disk may lack writes that were in a cache.
func (d *Disk) suspect() { d.trust.isTrusted, d.trust.suspectedAt = false, d.w.oracle.clock }

// endSuspicions is called when a write succeeds. It ends the suspicion of each UpToDate disk that has that write, because the
// Primary has gone on with the data of such a disk.
func (v *Volume) endSuspicions(op *operation) {
	for _, n := range v.n.w.Nodes {
		for _, o := range n.vols {
			t := &o.disk.trust
			if o.num == v.num && !t.isTrusted && !t.hasFailed && op.begin > t.suspectedAt && o.attached && o.diskHas(op) {
				t.isTrusted = o.Disk() == state.UpToDate
			}
		}
	}
}

// inheritSuspicion has the target of a resync take over the suspicion of its source.
func (n *Node) inheritSuspicion(t *replication.Transition) {
	if t.Kind != replication.StRepl || !state.Repl(t.From).IsTarget() && !state.Repl(t.To).IsTarget() {
		return
	}
	source := n.peerOf(replication.ConnIndex(t.Conn)).node
	if vol := uint16(t.Vol); !source.volume(vol).disk.trust.isTrusted {
		n.volume(vol).disk.suspect()
	}
}

// reliesOnSuspectDisk reports whether a disk is suspect that the node of v takes for UpToDate. If it has none, the same
// step has ended the connection to that disk again, and any peer may be the one.
func (v *Volume) reliesOnSuspectDisk() bool {
	isGood := func(o *Node) bool { return o == v.n && v.Disk() == state.UpToDate || o != v.n && v.countsOn(o) }
	hasNone := !slices.ContainsFunc(v.n.w.Nodes, isGood)
	return slices.ContainsFunc(v.n.w.Nodes, func(o *Node) bool {
		return (isGood(o) || hasNone && o != v.n) && !o.volume(v.num).disk.trust.isTrusted
	})
}
