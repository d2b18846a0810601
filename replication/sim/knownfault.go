package sim

import (
	"slices"

	"github.com/urbd/urbd/replication/state"
)

// knownFault is a way to lose or misread data that a cluster without a record does not prevent. docs/internals/cluster.md lists
// these faults. Runs and the sweep take the steps that lead to them, recognise each fault by its cause, and count it
// in their Coverage. Any other loss is a failure.
type knownFault string

const (
	// faultKernelVote: a node that is taken for kernel DRBD gave its vote to a Primary without getting that Primary's
	// writes, and has now given its vote to a Primary with older data. A run ends here.
	faultKernelVote knownFault = "a kernel without the data voted for old data"

	// faultStaleRead: a Primary answered a read before it noticed that it had been replaced.
	faultStaleRead knownFault = "a replaced Primary answered a read with old data"
)

// knownPrefix begins the names of known faults in a Coverage.
const knownPrefix = "known fault: "

func (f knownFault) String() string { return knownPrefix + string(f) }

// votersOf returns the nodes that the quorum of the Primary of v may rest on. A Primary without a disk may have its
// quorum from its peers' peers.
func (s *clusterRun) votersOf(v *Volume) (all []*Node) {
	borrows := !v.attached
	for _, o := range s.Nodes {
		through := func(server *Node) bool { return server.Core != nil && v.n.replicates(server) && server.replicates(o) }
		if o == v.n || v.n.replicates(o) || borrows && slices.ContainsFunc(s.Nodes, through) {
			all = append(all, o)
		}
	}
	return all
}

// goesOnWithOldData reports whether a Primary answers a request from data that lack an answered write. A replaced
// Primary may still answer requests that it carried out before its replacement. For such a node, only a write counts,
// and only in a generation that has forked from the generation of the last answered write.
func (s *clusterRun) goesOnWithOldData(v *Volume, op *operation) bool {
	newest := s.ancestry.truth[v.num]
	if s.ousted[v] != 0 {
		return op.isWrite() && s.ancestry.forked(v.shown(), newest)
	}
	return !s.ancestry.descendsFrom(v.shown(), newest)
}

// kernelVotesAgain reports whether a Primary among kernels has a voter that also voted for the last answered write, and
// has no attached disk with that write's generation. An Inconsistent disk does not count, because it takes the data of
// any source. The packets of a kernel cannot tell a Primary what such a voter remembers.
func (s *clusterRun) kernelVotesAgain(v *Volume) bool {
	return s.areKernels() && slices.ContainsFunc(s.votersOf(v), func(o *Node) bool {
		theirs := o.vols[v.num]
		return slices.Contains(s.voted[v.num], o) && (o.Core == nil || !s.ancestry.good(theirs) || theirs.Disk() == state.Inconsistent)
	})
}
