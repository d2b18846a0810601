// Package reshape plans the way from the nodes and disks that a resource has to those that it shall have. It is a pure
// function, and "urbdadm apply" carries its steps out.
//
//	Cluster --Plan--> Stage, Stage, ...       each stage changes one node, and ends with a wait for a whole cluster
//
// The first stage drops the unwanted nodes that are away, and has all others agree on what is. The stages that add a
// copy or a vote follow, then those that replace a good disk, and last those that take something away.
//
// These rules hold:
//
//  1. No step takes the last good copy, or a quorum that the cluster has. The exception is a rescue: a cluster without a
//     record that has one good copy, or is below its quorum, takes all that adds to it. Without that it could never be whole again.
//     A new disk joins the last copy in two stages, at first as a client, so that the last copy keeps a quorum that it has.
//  2. No good copy is taken away while one that is to be added is missing.
//  3. A plan keeps no state. Each of its prefixes leaves a cluster from which a new plan does the rest.
//
// Two orders serve rule 3. A node that joins gets its file after all others, and a node that leaves loses its file before
// all others. So the others name every node that has a file, and the next run finds it.
package reshape
