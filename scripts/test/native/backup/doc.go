// Package backup tests "urbdadm backup" and "urbdadm restore" with real daemons.
package backup
