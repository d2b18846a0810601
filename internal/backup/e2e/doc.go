// Package e2e tests "urbdadm backup" and "urbdadm restore" with real daemons.
package e2e
