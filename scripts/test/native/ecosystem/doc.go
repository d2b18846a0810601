// Package ecosystem tests programs that were written for DRBD, on nodes where urbd replaces DRBD. The tests that run
// the real programs have a build tag (make long JOB=ecosystem). Debian has neither LINSTOR nor drbd-reactor, so other
// tests replay their commands.
package ecosystem
