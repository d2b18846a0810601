// Package ecosystem tests programs that were written for DRBD, as Debian has them, on nodes
// with urbd in DRBD's place. They need Pacemaker, so they have a build tag: make ecosystem.
package ecosystem
