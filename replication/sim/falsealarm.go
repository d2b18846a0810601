package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/look"
	"github.com/urbd/urbd/replication/unit"
)

// This file has verifies find blocks that are equal. The disks of a life never rot, so its judges can still demand
// equal data. They would see it if a resync took a block that it owes for one that was only found.

// allowFalseAlarms turns false alarms on in every third life whose nodes all keep findings.
func (w *World) allowFalseAlarms(seed uint64) {
	setsBits := func(l *link) bool { return l.Release == 0 }
	w.raisesFalseAlarms = seed%3 == 0 && !slices.ContainsFunc(w.links, setsBits)
}

// raiseFalseAlarm gives some ranges of blocks another digest on each node.
func (n *Node) raiseFalseAlarm(io *replication.DiskIO, ev *replication.Event) {
	const rangeInBlocks = 32
	if n.w.raisesFalseAlarms && len(ev.Sum) > 0 && io.Sum != look.Algorithm && io.Sum != look.Opinion && unit.BitOf(io.Sector)/rangeInBlocks%4 == 0 {
		ev.Sum[0] ^= n.ID + 1
		n.w.findsEqualBlocks = true
	}
}

// unexplained returns how many sectors are out of sync with a peer, except for findings that a wrong digest explains.
func (w *World) unexplained(p replication.PeerDeviceStatus) uint64 {
	if w.findsEqualBlocks {
		return p.OutOfSync - p.OnlyFound
	}
	return p.OutOfSync
}
