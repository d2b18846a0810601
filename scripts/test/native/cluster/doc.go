// Package cluster tests resources of three nodes in DRBD 9's dialect, with the real daemons of package native. Its
// scenario tests are named after the situations in which DRBD 9 is tested.
package cluster
