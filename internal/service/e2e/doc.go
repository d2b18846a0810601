// Package e2e tests "urbdadm service" and "urbdadm move" with real daemons, a real systemd and real ssh servers on
// this machine, and so on a real clock.
package e2e
