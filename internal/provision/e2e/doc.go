// Package e2e tests the commands that stand between a new user and their only copy: init
// through real ssh servers, the repair of a split brain, more bitmap slots, and the commands of
// the manual's first steps as they are printed. It has tests only.
//
// Each node has a real systemd with small units of the test's own, which needs a writable cgroup v2. Scripts stand in for
// LVM, "urbd upgrade" for apt, and nbdfuse for /dev/drbd1.
package e2e
