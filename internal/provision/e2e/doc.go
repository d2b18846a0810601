// Package e2e tests the commands that stand between a new user and their only copy: init
// through real ssh servers, the repair of a split brain, more bitmap slots, and the commands of
// the manual's first steps as they are printed. It has tests only.
package e2e
