package sim

import (
	"slices"

	"github.com/urbd/urbd/replication/state"
)

// This file has the lives in which the nodes take each other for kernel DRBD. It names what urbd does not promise
// beside a kernel, so that the judges do not ask for it.

// takeEachOtherForKernels has no node show that it is urbd.
func (s *saga) takeEachOtherForKernels() {
	for _, l := range s.links {
		l.Release = 0
	}
}

// areKernels reports whether the nodes take each other for kernel DRBD.
func (s *saga) areKernels() bool {
	return !slices.ContainsFunc(s.links, func(l *link) bool { return l.Release != 0 })
}

// kernelsLackGoodDisk reports whether the nodes take each other for kernels, and no disk of a volume is better than
// Outdated. Kernel DRBD needs primary --force then, even if all disks are connected.
func (s *saga) kernelsLackGoodDisk(vol uint16) bool {
	return s.areKernels() && !slices.ContainsFunc(s.Nodes, func(n *Node) bool { return n.vols[vol].Disk() > state.Outdated })
}
