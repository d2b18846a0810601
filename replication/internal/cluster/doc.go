// Package cluster has the decisions of the protocol's lower layer: the state of a disk, the data that a Primary uses,
// resyncs, the quorum count, lost caches, and disks that were rolled back. Package record has the upper layer.
//
//	the core ──facts──► a rule ──action──► the core carries it out, and asks the next rule
//
// A rule is a function of plain values. It reads no state of the core, changes none and sends nothing, so a table can
// test it. The comments cite the rules by their names in docs/internals/protocol.md.
//
// A disk follows a Primary if it has that Primary's data and gets its writes. A Primary leads if it has announced which
// data its applications see. The generation of those data is the shown generation.
package cluster
