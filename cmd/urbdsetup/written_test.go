package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/urbd/urbd/control/controltest"
)

// An option that is left out is not the same as DRBD's default written down, and show tells them apart.
func TestUnsetQuorum(t *testing.T) {
	f := &controltest.Fake{}
	controltest.Serve(t, f)
	for _, c := range []struct {
		command        string
		isUnset, isOff bool
	}{
		{"new-resource r0 0 --quorum=off", false, true},
		{"resource-options r0 --auto-promote=no", false, true},
		{"resource-options r0 --set-defaults", true, false},
		{"resource-options r0 --auto-promote=no", true, false},
		{"resource-options r0 --set-defaults --quorum=off", false, true},
		{"resource-options r0 --quorum=majority", false, false},
	} {
		ok(t, strings.Fields(c.command)...)
		_, shown, _ := run("", "show", "r0")
		if opts := f.Snapshot()[0].Opts; opts.QuorumIsUnset() != c.isUnset || regexp.MustCompile(`quorum\s+off;\n`).MatchString(shown) != c.isOff {
			t.Errorf("after %s: %+v\n%s", c.command, opts, shown)
		}
	}
}
