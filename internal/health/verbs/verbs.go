// Package verbs has urbdadm's verbs health, may-stop and doctor.
package verbs

import "github.com/urbd/urbd/internal/verb"

// All are the verbs of this feature.
var All = []verb.Verb{healthVerb, mayStopVerb, doctorVerb, inspectDiskVerb}

// command is one run of one of them.
type command struct{ *verb.Call }

func run(f func(command) int) func(*verb.Call) int {
	return func(c *verb.Call) int { return f(command{c}) }
}
