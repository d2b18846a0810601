// Package repeater is "urbdadm backup --every".
//
//	Set, Spread, Remove --package remote--> Handler, in the agent on each node --writes--> the schedule, and enables the unit
//	the unit: Run --looks at, and sends to--> the folder
//
// The units of the nodes with disks never talk to each other. Each looks at the folder. watch.go decides which state there counts as
// the backup, and how old it is, and turn.go decides from that whose turn it is. A wrong turn costs only time, because the
// folder takes one sender at a time, and no state of an earlier generation than its newest.
//
// A diskless node never sends, and asks its peers if it cannot see the folder itself.
package repeater
