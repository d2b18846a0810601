// Command guesttest runs the tests that need a kernel with ublk, in guests.
//
//	go run ./scripts/test/guesttest -list
//	go run ./scripts/test/guesttest -run 'Lab_Cut'
//
// There are two kinds of tests. Scenarios (package scenario) are named TestGroup_What. Each group gets a guest, and
// small groups share one. The tests of packages that talk to the kernel run once more in one further guest, which has
// the driver.
//
// One guest runs for each core, and at most 4 at once. After a failed test the rest of its group continues in a fresh
// guest. A kernel warning fails the group. Each test of the group Power runs in many boots of one machine, with a power
// cut between them.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab/vm"
)

// kernelPackages have tests that a kernel with ublk and DRBD makes complete.
var kernelPackages = []string{"./ublk/...", "./replication/disk/...", "./transport/tcp/..."}

const scenarios = "./scripts/test/guesttest/scenario"

// options are the flags.
type options struct {
	run      string
	skip     string
	list     bool
	json     bool
	parallel int
	cpus     int
	mem      int
	timeout  time.Duration
	out      string
	cuts     int
	other    string
	released string
	verbose  bool
	wait     bool
}

func main() {
	var o options
	flag.StringVar(&o.run, "run", ".", "only tests that match this `regexp`")
	flag.StringVar(&o.skip, "skip", "", "but none that match this `regexp`")
	flag.BoolVar(&o.list, "list", false, "print the groups and their tests")
	flag.BoolVar(&o.json, "json", false, "write the events of test2json instead of text")
	flag.IntVar(&o.cpus, "cpus", 1, "virtual CPUs per guest; two cost the emulator half as much again")
	flag.IntVar(&o.mem, "mem", 3072, "memory per guest in MiB")
	flag.IntVar(&o.parallel, "parallel", vm.AtOnce(), "guests at once")
	flag.DurationVar(&o.timeout, "timeout", 10*time.Minute, "limit per guest")
	flag.StringVar(&o.out, "out", "out/guest", "directory for test programs and what guests leave behind")
	flag.IntVar(&o.cuts, "cuts", 1, "power cuts in each test of the group Power")
	flag.StringVar(&o.other, "other", "", "`commit` whose daemon upgrades go to and come from, instead of this one with another version")
	flag.StringVar(&o.released, "released", "", "`commits` of releases, with commas between them, whose daemons some upgrades go to and come from, too")
	flag.BoolVar(&o.verbose, "v", false, "print what tests say while they run")
	flag.BoolVar(&o.wait, "wait", false, "build at once, but run one more guest at a time only for each line of standard input; its end allows all")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	failed, err := guestTests(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	if failed > 0 || err != nil {
		os.Exit(1)
	}
}

// guestTests returns how many tests failed. An error means that it could not get so far.
func guestTests(ctx context.Context, o options) (failed int, err error) {
	if err := os.RemoveAll(o.out); err != nil {
		return 0, err
	}
	bin, err := filepath.Abs(filepath.Join(o.out, "bin"))
	if err != nil {
		return 0, err
	}
	programs, err := build(ctx, bin)
	if err == nil && o.other != "" {
		err = gotool.BuildDaemon(ctx, filepath.Join(bin, "urbd-next"), o.other)
	}
	for commit := range strings.SplitSeq(o.released, ",") {
		if err == nil && commit != "" {
			err = gotool.BuildDaemon(ctx, filepath.Join(bin, "urbd-released-"+commit), commit)
		}
	}
	if err != nil {
		return 0, err
	}
	groups, err := plan(programs, o.run, o.skip)
	if err != nil {
		return 0, err
	}
	if o.list {
		for _, g := range groups {
			g.print()
		}
		return 0, nil
	}
	if len(groups) == 0 {
		return 0, fmt.Errorf("guesttest: no test matches %q", o.run)
	}
	return runGroups(ctx, o, groups), nil
}
