// Package nodeset finds the nodes of an existing resource, starts an agent on each, and locks them against concurrent commands.
//
// The nodes' files may disagree after an interrupted command. So the set has every node that any member's file or daemon names.
//
//	nodeset.go  Set: discovery, locking and polling
//	node.go     Node: one machine, and what its agent has reported
package nodeset
