package sim

import (
	"slices"

	"github.com/urbd/urbd/replication/state"
)

// This file has the runs in which the nodes take each other for kernel DRBD. It names what urbd does not promise
// beside a kernel, so that the checks do not ask for it.
//
// No disk is rolled back, and no run with free promotion allows two Primaries. A voter without the data may vote for old data
// without a restart. The operator runs "primary --force" if no disk is better than Outdated. No node behaves as a real
// kernel would, so a range of seeds that pass only pins the code for kernel peers.
//
// About one of these runs in a hundred still fails. knownFailures in scripts/test/runtests names any among seeds 1 to 40,
// each with its message and its reason. A listed run that passes, or fails with another message, fails the run. When a
// change shifts the runs, run "go run ./scripts/sim -cluster -kernels -k -seeds 40", read the trace of each failure with
// -seed, and bring the list up to date. These kinds are known:
//
//   - "the cluster was not repaired": Bits are left because a node waits for a resync that the other has not decided on, or
//     has asked 16 times. Or a Primary is refused as a resync target, as DRBD refuses it, and the simulated operator does
//     not demote it.
//   - "the exchange of bitmaps does not get on": A node waits for an answer that its peer puts off because it does not
//     reach the Primary, or for an offer that the peer has not decided on. A kernel would answer at once. The nodes connect
//     anew.
//   - "differs, and no bit says so": This is a defect of the core. Never list such a run: repair it.

// takeEachOtherForKernels has no node show that it is urbd.
func (s *clusterRun) takeEachOtherForKernels() {
	for _, l := range s.links {
		l.Release = 0
	}
}

// areKernels reports whether the nodes take each other for kernel DRBD.
func (s *clusterRun) areKernels() bool {
	return !slices.ContainsFunc(s.links, func(l *link) bool { return l.Release != 0 })
}

// kernelsLackGoodDisk reports whether the nodes take each other for kernels, and no disk of a volume is better than
// Outdated. Kernel DRBD needs primary --force then, even if all disks are connected.
func (s *clusterRun) kernelsLackGoodDisk(vol uint16) bool {
	return s.areKernels() && !slices.ContainsFunc(s.Nodes, func(n *Node) bool { return n.vols[vol].Disk() > state.Outdated })
}
