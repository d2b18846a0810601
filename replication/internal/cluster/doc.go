// Package cluster has the decisions of the protocol's lower layer: the state of a disk, the data that a Primary
// uses, resyncs, votes, lost caches and disks that were set back. Package record has the upper layer.
//
//	the core ──facts──► a rule ──action──► the core carries it out, and asks the next rule
//
// A rule is a function of plain values. It reads no state of the core, changes none and sends nothing, so a
// table can test it. The comments cite the rules by their numbers in docs/internals/protocol.md.
package cluster
