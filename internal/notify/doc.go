// Package notify is "urbdadm notify", by which the nodes tell an administrator what health finds.
//
//	Job --package remote--> Handler, in the agent on each node --writes--> the settings, and enables the unit
//	the unit: Run --urbdadm health --json--> observations.go --> package teller --> mail, a URL, a program
//	              --ssh, unless all is well-> the books of the other nodes
//	Handler --a socket, for "notify test"--> the unit
//
// Package news decides what is sent when, and by which node. The unit needs neither the daemon nor another node, because
// their loss is what it has to tell.
package notify
