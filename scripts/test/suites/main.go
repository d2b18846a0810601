// Command suites runs xfstests or blktests on urbd's block devices, in guests.
//
//	go run ./scripts/test/suites -suite xfstests -tree ../xfstests -fs xfs -tests generic/013
//
// The suite comes as a built tree, and is not changed. A guest has two nodes with disks and a tie-breaker, set up as
// "urbdadm init" does it. A test passes only if three checks agree:
//
//	the suite    its own verdict
//	the daemons  no connection or disk was lost, and no block has failed its checksum
//	the host     the lower disks of both nodes, which are files here, have the same data
//
// A failure ends its guest, and the remaining tests get a new one. The tests that have passed are noted in a file, so
// a run can be done in pieces with -for and -resume.
//
// lists.go has the tests. A listed test that the suite declines is a failure. The guest needs a core of its own: on a
// crowded machine a daemon answers a ping too late, and the test fails.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// options are the flags. A guest gets the same ones, with one file system and the tests that remain.
type options struct {
	suite, tree  string
	fileSystems  string
	tests        string
	soak, budget time.Duration
	resume       bool
	out          string
}

func main() {
	var o options
	flag.StringVar(&o.suite, "suite", xfstests, "xfstests or blktests")
	flag.StringVar(&o.tree, "tree", "", "`folder` in which the suite has been built")
	flag.StringVar(&o.fileSystems, "fs", "xfs ext4 btrfs", "file systems of xfstests, with spaces between them")
	flag.StringVar(&o.tests, "tests", "", "tests such as generic/013, with spaces between them, in place of our lists")
	flag.DurationVar(&o.soak, "soak", 0, "how long a test of xfstests that loops goes on; 0 leaves that to the test")
	flag.DurationVar(&o.budget, "for", 0, "begin no further test after this time; 0 is no limit")
	flag.BoolVar(&o.resume, "resume", false, "leave out the tests that have passed in earlier runs")
	flag.StringVar(&o.out, "out", "out/suites", "`folder` for the programs, the logs and the list of passed tests")
	flag.Parse()
	if lab.InGuest() {
		inside(o)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := outside(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "suites:", err)
		os.Exit(1)
	}
}
