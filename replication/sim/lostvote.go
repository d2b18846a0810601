package sim

import (
	mathbits "math/bits"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
)

// This file has a node lose its votes, and checks what that node does before it meets the record again.
// "A lost vote" in docs/internals/protocol.md says what it may do.

// lostVote is what a run knows about the loss.
type lostVote struct {
	node        *Node             // It is nil until a node has lost its votes.
	wasNeeded   bool              // The other voters are no majority.
	roseAt      int64             // When the node was last promoted before the loss.
	identities  []record.Identity // Those of the lost votes, by volume.
	generations []uint64          // The node has begun these while it knew of no record.
}

// mayLoseVote reports whether the promise allows a node to lose its votes now. It allows that for a minority, so it
// happens once in a run, and never with two sites. It does not happen while disks fail, because it may end the
// record, and failDisk has relied on that record.
func (s *clusterRun) mayLoseVote(n *Node) bool {
	return s.lostVote.node == nil && s.far == 0 && !s.resuming[n] && !s.anyDiskFails()
}

// loseVote has a node lose its votes, as when /var/lib is restored or a container has none.
func (s *clusterRun) loseVote(n *Node) {
	if !s.mayLoseVote(n) {
		return
	}
	s.lostVote.node, s.lostVote.roseAt = n, s.roseAt[n]
	s.kill(n, false)
	for _, v := range n.vols {
		if needsVoter(v.vote.data, n) {
			s.lostVote.wasNeeded = true
		}
		vote, _ := record.DecodeVote(v.vote.data) // A volume that has never voted has no identity.
		s.lostVote.identities = append(s.lostVote.identities, vote.Identity)
		v.vote.data = nil
	}
}

// needsVoter reports whether the record in a stored vote has no majority without the node n.
func needsVoter(stored []byte, n *Node) bool {
	vote, err := record.DecodeVote(stored)
	voters := vote.Record.Voters
	return err == nil && voters.Has(int(n.ID)) && mathbits.OnesCount32(uint32(voters)) <= 2
}

// majorityNeedsLostVote reports whether some node's record of a volume has no majority without the lost vote.
func (s *clusterRun) majorityNeedsLostVote(vol uint16) bool {
	needsIt := func(stored []byte) bool {
		vote, _ := record.DecodeVote(stored)
		return needsVoter(stored, s.lostVote.node) && vote.Record.Identities[s.lostVote.node.ID] == s.lostVote.identities[vol]
	}
	hasIt := func(o *Node) bool { return needsIt(o.vols[vol].vote.data) || needsIt(o.vols[vol].vote.writing) }
	return s.lostVote.node != nil && slices.ContainsFunc(s.Nodes, hasIt)
}

// missesRecord reports whether the cluster keeps a record that a volume does not know of.
func (s *clusterRun) missesRecord(v *Volume) bool {
	d, _ := v.status()
	return s.promised && d.Promise != replication.PromiseRecord
}

// checkPromotionWithoutRecord checks the promotion of a node that has lost its vote and has not met the record since.
// Its disk must be the only one that could be promoted. That is not asked of a node whose vote the majority needed.
func (s *clusterRun) checkPromotionWithoutRecord(n *Node) {
	for _, v := range n.vols {
		if n != s.lostVote.node || s.lostVote.wasNeeded || !s.missesRecord(v) {
			continue
		}
		s.Cover["a node that lost its vote is promoted without the record"]++
		isRival := func(o *Node) bool { return o != n && o.Core != nil && o.vols[v.num].Disk() > state.Outdated }
		if !s.ancestry.good(v) || slices.ContainsFunc(s.Nodes, isRival) {
			s.failf("node %d has lost its vote, and is promoted although it does not have the last good disk\n%s", n.ID, s.Dump())
		}
	}
}

// noteWhetherRecorded is called when a node is promoted.
func (s *clusterRun) noteWhetherRecorded(n *Node) {
	n.roseUnrecorded = slices.ContainsFunc(n.vols, func(v *Volume) bool {
		storesRecord := func(o *Node) bool {
			vote, err := record.DecodeVote(o.vols[v.num].vote.data)
			return o != n && err == nil && vote.Record.Exists()
		}
		d, _ := v.status()
		return d.Promise != replication.PromiseRecord && (n == s.lostVote.node || slices.ContainsFunc(s.Nodes, storesRecord))
	})
}

// roseWithoutRecord reports whether a node counts as replaced because it was promoted before it met the record, which
// names another Primary. The node has lost its vote, or the founder of the record died before anybody else had it.
func (s *clusterRun) roseWithoutRecord(n *Node) bool { return n.roseUnrecorded && n.saysReplaced() }

// isReplacedByLostVoter reports whether a Primary was replaced by a node that then lost a vote which the majority
// needed. That vote may have been the only trace of the promotion, and guarantee Convergence does not cover its loss.
func (s *clusterRun) isReplacedByLostVoter(n *Node) bool {
	return s.lostVote.wasNeeded && s.lostVote.roseAt > s.roseAt[n]
}

// noteGenerationWithoutRecord is called when a disk has taken a generation.
func (s *clusterRun) noteGenerationWithoutRecord(v *Volume) {
	if v.n == s.lostVote.node && v.n.Core.Primary() && s.missesRecord(v) {
		s.lostVote.generations = append(s.lostVote.generations, v.gen())
	}
}

// bypasses reports whether the way from the generation from to gen leads over one that was begun without the
// record. The record's own Next is skipped then. If some disk had taken that too, the generations have forked. That
// fails the run while the record lasts.
func (s *clusterRun) bypasses(gen, from uint64) bool {
	return slices.ContainsFunc(s.lostVote.generations, func(g uint64) bool { return s.ancestry.descendsFrom(gen, g) && s.ancestry.descendsFrom(g, from) })
}
