package sim

import (
	"slices"

	"github.com/urbd/urbd/replication/state"
)

// knownFault is a way to lose or misread data that a cluster without a record does not prevent. docs/internals/cluster.md lists
// these faults. Lives and the sweep take the steps that lead to them, recognise each fault by its cause, and count it
// in their Coverage. Any other loss is a failure.
type knownFault string

const (
	// faultForgottenVote: a node with a disk gave its vote to a Primary without getting that Primary's
	// writes, was restarted, and has now given its vote to a Primary with older data. A life ends here.
	faultForgottenVote knownFault = "a restarted node without the data voted for old data"

	// faultStaleRead: a Primary answered a read before it noticed that it had been replaced.
	faultStaleRead knownFault = "a replaced Primary answered a read with old data"
)

// knownPrefix begins the names of known faults in a Coverage.
const knownPrefix = "known fault: "

func (f knownFault) String() string { return knownPrefix + string(f) }

// voters are the nodes with a disk that a Primary's quorum may rest on, each with its count of restarts.
type voters map[*Node]int

// votersOf returns the voters that the quorum of the Primary of v may rest on. A Primary without a disk may have its
// quorum from its peers' peers. Among kernels a tie-breaker is listed too, because it cannot be an informant.
func (s *saga) votersOf(v *Volume) voters {
	all := voters{}
	borrows := !v.attached
	for _, o := range s.Nodes {
		through := func(server *Node) bool { return server.Core != nil && v.n.replicates(server) && server.replicates(o) }
		if (!s.client(o) || s.areKernels()) && (o == v.n || v.n.replicates(o) || borrows && slices.ContainsFunc(s.Nodes, through)) {
			all[o] = o.life
		}
	}
	return all
}

// noteRestarts notes how often each node had been restarted when a generation first reached a disk.
func (s *saga) noteRestarts(gen uint64) {
	if s.restarts[gen] == nil {
		s.restarts[gen] = voters{}
		for _, n := range s.Nodes {
			s.restarts[gen][n] = n.life
		}
	}
}

// noteVoters notes the voters behind the first answered write of a generation. A voter may have been
// restarted between its vote and the answer, so restarts count from the beginning of the generation.
func (s *saga) noteVoters(v *Volume) {
	s.voted[v.num] = s.votersOf(v)
	for n, life := range s.restarts[v.shown()] {
		if _, voted := s.voted[v.num][n]; voted {
			s.voted[v.num][n] = life
		}
	}
}

// goesOnWithOldData reports whether a Primary answers a request from data that lack an answered write. A replaced
// Primary may still answer requests that it carried out before its replacement. For such a node, only a write counts,
// and only in a generation that has forked from the generation of the last answered write.
func (s *saga) goesOnWithOldData(v *Volume, op *operation) bool {
	newest := s.descent.truth[v.num]
	if s.ousted[v] != 0 {
		return op.isWrite() && s.descent.forked(v.shown(), newest)
	}
	return !s.descent.stems(v.shown(), newest)
}

// voterForgot reports whether a Primary has a voter that also voted for the last answered write, has been
// restarted since, and has no attached disk that could remind it of that write's generation. An Inconsistent disk
// cannot, because it takes the data of any source. Among kernels no restart is needed, because their packets cannot tell a
// Primary what a voter remembers.
func (s *saga) voterForgot(v *Volume) bool {
	for o := range s.votersOf(v) {
		life, voted := s.voted[v.num][o]
		theirs := o.vols[v.num]
		if voted && (life != o.life || s.areKernels()) && (o.Core == nil || !s.descent.good(theirs) || theirs.Disk() == state.Inconsistent) {
			return true
		}
	}
	return false
}
