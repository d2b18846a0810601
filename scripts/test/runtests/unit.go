package main

import (
	"cmp"
	"context"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/urbd/urbd/scripts/gotool"
)

const module = "github.com/urbd/urbd/"

// folders matches the packages in those folders, which are regular expressions.
func folders(all ...string) *regexp.Regexp {
	return regexp.MustCompile("^" + regexp.QuoteMeta(module) + "(" + strings.Join(all, "|") + ")$")
}

// pure are packages whose tests only compute, and have no time limit of their own.
var pure = folders("replication/(actlog|bitmap|internal/.*|md|md/.*|sim|sim/.*|state|unit|uuid)", "transport/wire", "control/genl",
	"scripts/sim/defects", "scripts/check")

// oneGoroutine are further packages where nothing could race: the core is free of goroutines,
// which scripts/check guards, and the others have no more than one. What the e2e folders,
// scripts/test/native, scripts/bench and scripts/test/shake test are programs of their own, without the race detector.
var oneGoroutine = folders("replication", "cmd/urbdmeta", "cmd/urbdadm/internal/adm", "control/internal/option",
	"internal/(backup/folder|health|notify/news|provision/reshape)", "scripts/test/runtests",
	".*/e2e", "scripts/(bench|test/native(/.*)?|dist/packages|test/shake)")

// slow are packages whose tests take long. They begin first, in this order, so that none of
// them is left to run alone at the end.
var slow = []string{"replication/sim", "scripts/test/native/cluster", "scripts/test/native", "scripts/test/native/storm", "internal/service/e2e", "control/node",
	"internal/backup/farcopy/e2e", "scripts/dist/packages", "scripts/test/native/device", "scripts/test/native/clients", "cmd/urbdadm/internal/adm", "cmd/urbdmeta", "scripts/test/shake",
	"scripts/bench", "scripts/test/native/many", "transport/tcp", "cmd/urbd", "ublk/nbd", "control/netlink"}

// notQuick are the packages that "make quick" leaves out: they build programs, or live lives.
var notQuick = folders("replication/sim", "scripts/sim/defects", ".*/e2e", "scripts/(bench|test/native(/.*)?|dist/packages|test/shake)")

func isWaiting(pkg string) bool { return !pure.MatchString(pkg) && !mayRace(pkg) }
func mayRace(pkg string) bool   { return !pure.MatchString(pkg) && !oneGoroutine.MatchString(pkg) }
func isQuick(pkg string) bool   { return !notQuick.MatchString(pkg) }

// packages returns those of the tree that are wanted, the slow ones first.
func packages(want func(string) bool) ([]string, error) {
	list, err := gotool.Run(context.Background(), "list", module+"...")
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(strings.Fields(list), func(pkg string) bool { return !want(pkg) })
	rank := func(pkg string) uint { return uint(slices.Index(slow, strings.TrimPrefix(pkg, module))) } // -1 comes last
	slices.SortStableFunc(all, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return all, nil
}

// atOnce is how many packages are tested at once: some wait for much of their time.
const atOnce = "4"

// hung is the time after which a package's tests count as hanging. It shares two cores with three
// others, on a machine that may be busy. At the lowest priority it may wait for a whole run.
const (
	hung            = "40m"
	hungGuest       = "25m"
	hungLowPriority = "80m"
)

// uncached makes go test run a package although it has passed before. With -trimpath the go
// command might otherwise report a result from another checkout.
const uncached = "-count=1"

// requireTools makes tests that compare with drbd-utils fail without them:
// "make test" has installed them.
const requireTools = "URBD_REQUIRE_TOOLS=1"

// testPackages completes the command c, a "go test", and runs it on the wanted packages. The
// files are vetted already.
func (t *tally) testPackages(stage string, c *exec.Cmd, want func(string) bool) error {
	list, err := packages(want)
	if err != nil {
		return err
	}
	c.Args = slices.Concat(c.Args, []string{"-json", "-vet=off", "-p", atOnce}, list)
	c.Env = append(c.Env, requireTools)
	return t.goTest(stage, c)
}

// unitWaiting, unitPure and race together run the tests of all packages, each once.
func unitWaiting(t *tally) error {
	return t.testPackages("unit", command("go", "test", uncached, "-timeout", hung, leftOut(thoroughUnits)), isWaiting)
}

// unitPure leaves the sweep to the stage sim, whose cases begin with the same ones. Its priority is a little above that
// stage's: the tests of replication/sim use only one core, and would otherwise be left to run alone at the end.
func unitPure(t *tally) error {
	c := command("nice", "-n", "14", "go", "test", uncached, "-timeout", hungLowPriority, leftOut(thoroughUnits, "TestSweep"))
	return t.testPackages("unit", rarelyCollecting(c), pure.MatchString)
}

// csi runs the tests of the driver for Kubernetes, which is a module of its own.
func csi(t *tally) error {
	return t.goTest("csi", goModule{dir: "cmd/urbd-csi"}.in(command("go", "test", uncached, "-timeout", hung, "-json", "-vet=off", leftOut(thoroughUnits), "./...")))
}

// race is the one build with cgo: the race detector's runtime is C.
func race(t *tally) error {
	c := command("go", "test", "-race", uncached, "-timeout", hung, leftOut(thoroughUnits))
	c.Env = append(c.Env, "CGO_ENABLED=1")
	return t.testPackages("race", c, mayRace)
}

func quickUnit(t *tally) error {
	return t.testPackages("unit", command("go", "test", "-timeout", hung), isQuick)
}

// quickSim lives the first few of the fixed lives, of pairs and of clusters.
func quickSim(t *tally) error {
	for _, flags := range []string{"-full -level 124 -seeds 10", "-cluster -seeds 20"} {
		c := lowPriority("go", strings.Fields("run ./scripts/sim -k -from 1 "+flags)...)
		out, err := c.CombinedOutput()
		if t.spent(c); err != nil {
			t.fail("sim "+flags, string(out))
		} else {
			t.passed++
		}
	}
	return nil
}
