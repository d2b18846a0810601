// Package e2e tests "urbdadm view" with the programs of others, and "urbdadm backup --every", on machines with real
// daemons, a real systemd and real ssh servers.
package e2e
