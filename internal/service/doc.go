// Package service implements "urbdadm service" and "urbdadm move". A service is a set of mounts, IP addresses and
// systemd units that runs on the Primary of a resource, and fails over with it.
//
//	Job.Set, SetMode, Remove, Show, Move --package remote--> Handler, one agent on each node
//
// The commands do not start or stop a service themselves. They write the service file or a move request (package
// servicefile), and wait until the promoters (package promoter) report the result. So an interrupted command leaves
// nothing half done, and can be repeated.
//
//	cluster.go      Job: the sessions with the nodes, and polling
//	change.go       set up, pause, stop, resume, remove and show
//	move.go         "urbdadm move"
//	maintenance.go  stops the service temporarily for another command, such as a rollback
//	spread.go       installs the service on the nodes that "urbdadm apply" adds
//	history.go      prints where the service has run
//	options.go      parses the options; commandline.go prints them
//	agent.go        the agent's side; check.go and units.go have its checks
package service
