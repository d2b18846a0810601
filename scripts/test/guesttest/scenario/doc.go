// Package scenario holds the tests that need a kernel with ublk and a cluster: they
// run in a guest only (make long JOB=guest-test), each on a lab of its own.
//
// A scenario is a Go test named TestGroup_WhatIsShown. The scenarios of one group
// share a guest, one after the other; groups run in parallel. After a failure the
// rest of the group gets a fresh guest.
package scenario
