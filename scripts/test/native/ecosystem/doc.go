// Package ecosystem tests programs that were written for DRBD on nodes with urbd in DRBD's
// place. Those that Debian has run themselves, and have a build tag: make long JOB=ecosystem. Of
// LINSTOR and drbd-reactor, which it has not, the commands are played.
package ecosystem
