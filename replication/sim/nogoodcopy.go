package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// A disk that fails a write becomes Inconsistent if its node believes that the peer has a good disk. That belief
// is wrong if the peer's disk has just failed too, or has just become the target of a resync. Under
// "on-io-error pass_on" the disk becomes Inconsistent whatever its node believes. The pair then has no good disk,
// and needs "primary --force". This file recognises those causes, and plays the operator.

// noteFailedWrite records whether a failed write or flush makes the last good disk of a pair Inconsistent, for one of
// the causes at the top of this file.
func (v *Volume) noteFailedWrite() {
	if len(v.n.w.Nodes) != 2 || v.other() == nil {
		return
	}
	if d, p := v.status(); d.Disk == state.UpToDate {
		becomesInconsistent := p.Disk == state.UpToDate || v.passesOn
		v.failedAsLastCopy = becomesInconsistent && v.other().Disk() < state.UpToDate
	}
}

// hasNoGoodCopy reports whether both disks are Inconsistent, and one of them failed as the last good disk.
func (v *Volume) hasNoGoodCopy() bool {
	other := v.other()
	return (v.failedAsLastCopy || other.failedAsLastCopy) && v.Disk() == state.Inconsistent && other.Disk() == state.Inconsistent
}

// forceWholeDisk promotes by force a node whose disks have every answered write, if a volume has no good copy.
// If there is no such node, the repair fails.
func (s *Story) forceWholeDisk() {
	if s.Primary() != nil || !slices.ContainsFunc(s.A.vols, (*Volume).hasNoGoodCopy) {
		return
	}
	lacksWrite := func(v *Volume) bool {
		_, _, whole := v.truth().lost(v.num, v.disk.now.data)
		return v.hasNoGoodCopy() && !whole
	}
	for _, n := range s.Nodes {
		if !slices.ContainsFunc(n.vols, lacksWrite) {
			s.Cover["promoted by force without a good copy"]++
			n.Command(replication.Command{Kind: replication.CmdPrimary, Force: true})
			return
		}
	}
}
