// Package provision has what the commands "urbdadm init", "apply" and "destroy" have in common: the parsed command line, the
// options that they write, and the rules for new disks and for a witness.
//
// A command runs on one machine. It starts an agent on each node through ssh, collects facts, shows a plan, asks for
// confirmation, and then has the agents carry the plan out. Every step is idempotent, so the administrator resumes an
// interrupted command by repeating it.
//
//	verbs      the options and help texts of the three commands
//	create     "urbdadm init", also from a backup
//	apply      "urbdadm apply": changes the nodes, disks, size or witness of a running resource
//	destroy    "urbdadm destroy"
//	enlarge    makes a volume fit a backup, for "urbdadm restore"
//	nodeset    finds, contacts and locks the nodes of an existing resource
//	protocol   the messages between a command and its agents
//	agent      carries out the steps on one node
//	reshape    computes a safe order of changes for apply, without I/O
//	confedit   edits the file of a resource and keeps its comments and layout
//	e2e        tests on real daemons
//
// The files of this package:
//
//	spec.go      Spec, the resource that the command line describes
//	command.go   modes, confirmation and shared output
//	options.go   the lines that init and apply write into a resource's file
//	disks.go     checksums, device UUIDs and size estimates for new disks
//	witness.go   the witness of the command line, and its keys
//	notify.go    copies the settings of "urbdadm notify" to new nodes
package provision
