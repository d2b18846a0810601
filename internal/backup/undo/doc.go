// Package undo implements "urbdadm snapshot" and "urbdadm rollback".
//
//	Job --package remote--> Handler, in the agent on the Primary:  flush, and restore a backup
//	                        Handler, in the agent on the sender:   store a backup
//
// The two commands may be typed on any node. The sender is the node that has stored the newest backup, if it is fit,
// because only its daemon has tracked the changes since. A snapshot is a backup, and a rollback is a restore, so a
// command that is killed leaves what those would leave. docs/internals/backup.md has the steps, and the reasons for
// them.
//
// job.go finds the nodes, the destination and the sender. snapshot.go and rollback.go are the two commands, and
// agent.go has the steps on each node. outcome.go finds out what an interrupted rollback has changed.
package undo
