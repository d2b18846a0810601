// Package upkeep tests planned maintenance on real daemons: disks of unequal size, growth while a node is away, and new
// volumes. It also tests the recovery from a forced demotion.
package upkeep
