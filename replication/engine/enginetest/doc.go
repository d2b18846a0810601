// Package enginetest has fakes for an engine's interfaces: a block device without ublk, a disk in memory, and a network
// in memory. Like the real implementations, each fake is a handler on the engine's ring, so a test runs the real loop.
package enginetest
