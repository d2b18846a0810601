// Package e2e tests "urbdadm notify" on machines with real daemons, a real systemd and real ssh servers.
package e2e
