// Package e2e tests the witness with real daemons.
package e2e
