// Package notify implements "urbdadm notify", which alerts an administrator to the findings of health.
//
//	Job --package remote--> Handler, in the agent on each node --writes--> the settings, and enables the unit
//	the unit: Run --urbdadm health --json--> observations.go --> package sender --> mail, a URL, a program
//	              --ssh, unless all is well-> the state files of the other nodes
//	Handler --a socket, for "notify test"--> the unit
//
// job.go has the command, agent.go the agent's side, and notifier.go the unit. Package alerts decides what is sent
// when, and by which node. The unit needs neither the daemon nor another node, because their loss is what it has to
// report.
package notify
