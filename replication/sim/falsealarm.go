package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file makes verifies report differences in blocks that are equal. No disk is really corrupted, so the checks can
// still demand equal data. They would notice if a resync skipped a dirty block because it mistook it for a finding.

// allowFalseAlarms turns false alarms on in every third run whose nodes all keep findings.
func (w *World) allowFalseAlarms(seed uint64) {
	setsBits := func(l *link) bool { return l.Release == 0 }
	w.raisesFalseAlarms = seed%3 == 0 && !slices.ContainsFunc(w.links, setsBits)
}

// raiseFalseAlarm gives some ranges of blocks another digest on each node.
func (n *Node) raiseFalseAlarm(io *replication.DiskIO, ev *replication.Event) {
	const rangeInBlocks = 32
	if n.w.raisesFalseAlarms && len(ev.Digest) > 0 && io.DigestAlg != compare.Algorithm && io.DigestAlg != compare.Opinion && unit.BitOf(io.Sector)/rangeInBlocks%4 == 0 {
		ev.Digest[0] ^= n.ID + 1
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
