// Package undo is "urbdadm snapshot" and "urbdadm rollback".
//
//	Job --package remote--> Handler, in the agent on the Primary:  flush, and write a state
//	                        Handler, in the agent on the sender:   store a state
//
// The two commands may be typed on any node. The sender is the node that has stored the place's newest state, if it is fit,
// because only its daemon has noted what has changed since. A snapshot is a backup, and a rollback is a restore, so a command
// that is killed leaves what those would leave. docs/internals/backup.md has the steps, and the reasons for them.
package undo
