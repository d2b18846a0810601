// Package reshape plans how a resource gets from its current nodes and disks to the wanted ones. It is a pure function,
// and "urbdadm apply" carries its steps out.
//
//	Cluster --Plan--> Stage, Stage, ...       each stage changes one node, and waits until all are connected and in sync
//
// The first stage drops the unwanted nodes that are down, and makes all others agree on the current configuration. The
// stages that add a copy or a vote follow, then those that replace a good disk, and last those that remove something.
//
// These rules hold:
//
//  1. No step removes the last good copy, or a quorum that the cluster has. The exception is a rescue: a cluster without
//     a record that has only one good copy, or is below its quorum, accepts every change that adds to it. Otherwise it
//     could never recover. In a rescue a new node joins in two stages, first without its disk, so that the last copy
//     keeps any quorum that it has.
//  2. No good copy is removed while a copy that is to be added is still missing.
//  3. A plan keeps no state. After any prefix of its steps, a new plan does the rest.
//
// Two orderings serve rule 3. A node that joins gets its file after all others, and a node that leaves loses its file
// before all others. So the other nodes' files name every node that has a file, and the next run finds it.
package reshape
