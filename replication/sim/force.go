package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file is the operator who ends a record with primary --force. A run allows that only where the simulator itself
// knows that the record can never allow a promotion again, or that kernels have no good disk left.

// needsForce reports whether some volume has lost a vote that its majority needs, or its last current disk, or its last
// good disk among kernels.
func (s *clusterRun) needsForce() bool {
	return slices.ContainsFunc(s.Nodes[0].vols, func(v *Volume) bool {
		isUsable := func(n *Node) bool {
			d, _ := n.vols[v.num].status()
			return d.Promise != replication.PromiseRecord || !d.NoQuorum && d.Disk == state.UpToDate
		}
		isRecordStuck := (s.majorityNeedsLostVote(v.num) || s.gaveUpLastCurrentDisk(v.num)) && !slices.ContainsFunc(s.Nodes, isUsable)
		return isRecordStuck || s.kernelsLackGoodDisk(v.num)
	})
}

// promoteByForce forces a node that has every answered write, and whose disks no other consistent disk is ahead of. It
// prefers a node that is Primary already, and demotes all others. It does nothing while there is no such node.
func (s *clusterRun) promoteByForce() {
	isBehind := func(v *Volume) bool {
		return slices.ContainsFunc(s.Nodes, func(o *Node) bool {
			theirs := o.vols[v.num]
			isNewer := theirs.gen() != v.gen() && s.ancestry.descendsFrom(theirs.gen(), v.gen())
			return theirs.Disk() >= state.Outdated && (isNewer || theirs.Disk() == state.UpToDate && v.Disk() != state.UpToDate)
		})
	}
	all := slices.Concat(s.inUse(), s.Nodes)
	i := slices.IndexFunc(all, func(n *Node) bool { return s.whole(n) && !slices.ContainsFunc(n.vols, isBehind) })
	if i < 0 {
		return
	}
	for _, o := range s.inUse() {
		if o != all[i] || !o.Core.Primary() || o.saysReplaced() {
			s.resuming[o] = false
			s.Try(o, replication.Command{Kind: replication.CmdSecondary, Force: true})
		}
	}
	s.Run(Second)
	s.Cover["the operator ends a record by force"]++
	s.forced = all[i]
	s.Try(s.forced, replication.Command{Kind: replication.CmdPrimary, Force: true})
	s.forced = nil
}
