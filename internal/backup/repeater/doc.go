// Package repeater is "urbdadm backup --every".
//
//	Set, Remove --package remote--> Serve, one agent on each node --writes--> the schedule, and enables the unit
//	the unit: Run --looks at, and sends to--> the folder
//
// The units of the nodes never talk to each other. Each looks at the folder, which says when its newest state was taken,
// who has sent it, and whether somebody is sending. turn.go decides from that whose turn it is. A wrong decision costs
// only time, because the folder takes one sender at a time, and no state that is older than its newest.
package repeater
