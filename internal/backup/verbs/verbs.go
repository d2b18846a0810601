// Package verbs has urbdadm's verbs backup, backup-node, repeater, restore, snapshot and rollback.
package verbs

import "github.com/urbd/urbd/internal/verb"

// All are the verbs of this feature.
var All = []verb.Verb{backupVerb, backupNodeVerb, repeaterVerb, restoreVerb, snapshotVerb, rollbackVerb}

// command is one run of one of them.
type command struct{ *verb.Call }

func run(f func(command) int) func(*verb.Call) int {
	return func(c *verb.Call) int { return f(command{c}) }
}
