// Command runtests runs the stages of "make test" and sums them up.
//
//	go run ./scripts/runtests vet lint unit
//
// Without names all stages run, one after the other, whatever fails; only the simulator,
// for which nothing takes too long, has what CPU time the last two leave. Tests are counted
// from the events of "go test -json", a test with subtests by its subtests; a vet or lint
// run, and a package that does not build, count as one. The last line is "N passed,
// N failed", and the exit status is 1 if anything failed.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
)

// stage is a part of "make test".
type stage struct {
	name   string
	run    func(*tally) error
	beside bool // of the stages after it, which leave CPU time
}

// stages in the order of "make test".
var stages = []stage{
	{name: "vet", run: vet},
	{name: "lint", run: lint},
	{name: "unit", run: unit},
	{name: "race", run: race},
	{name: "guest", run: guest},
	{name: "sim", run: simulate, beside: true},
	{name: "guest-newer", run: guestNewer},
	{name: "interop", run: interop},
}

func main() {
	want := os.Args[1:]
	if len(want) == 0 {
		for _, s := range stages {
			want = append(want, s.name)
		}
	}
	var t tally
	// What vet and lint say is a finding: that they fetch modules must not be among it.
	if _, err := gotool.Run(context.Background(), "mod", "download"); err != nil {
		t.fail("modules", err.Error())
	}
	var beside sync.WaitGroup
	var apart []*tally
	for _, name := range want {
		i := slices.IndexFunc(stages, func(s stage) bool { return s.name == name })
		switch {
		case i < 0:
			t.fail(name, "no such stage")
		case stages[i].beside:
			other := new(tally)
			apart = append(apart, other)
			beside.Go(func() { stages[i].count(other) })
		default:
			stages[i].count(&t)
		}
	}
	beside.Wait()
	for _, other := range apart {
		t.add(other)
	}
	t.report()
	if t.failed > 0 {
		os.Exit(1)
	}
}

// count runs the stage. An error of its own counts if no test failed.
func (s stage) count(t *tally) {
	fmt.Printf("== %s\n", s.name)
	start := time.Now()
	before := t.failed
	if err := s.run(t); err != nil && t.failed == before {
		t.fail(s.name, err.Error())
	}
	fmt.Printf("== %s took %v\n", s.name, time.Since(start).Round(time.Second))
}

func vet(t *tally) error { return t.check("vet", command("go", "vet", "./...")) }

// unit runs all tests. The files are vetted already.
func unit(t *tally) error {
	c := command("go", "test", "-json", "-vet=off", "-p", atOnce, "-timeout", hung, "./...")
	c.Env = append(c.Env, requireTools)
	return t.goTest("unit", c)
}

// atOnce is how many packages are tested at once: some wait for much of their time.
const atOnce = "4"

// hung is the time after which a package's tests count as hanging. It shares two cores with three
// others, on a machine that may be busy.
const hung = "15m"

// requireTools makes tests that compare with drbd-utils fail without them:
// "make test" has installed them.
const requireTools = "URBD_REQUIRE_TOOLS=1"

// oneGoroutine are packages where nothing could race: the core is free of goroutines, which
// scripts/check guards, and those of some others have no more than one. What scripts/native
// tests are programs of their own, without the race detector.
var oneGoroutine = regexp.MustCompile(`/urbd/urbd/(replication(/(actlog|bitmap|md|md/.*|sim|state|unit|uuid))?|transport/wire|control/genl|cmd/urbdmeta|cmd/urbdadm/internal/adm|scripts/(check|packages|native(/.*)?))$`)

// race is the one build with cgo: the race detector's runtime is C.
func race(t *tally) error {
	list, err := gotool.Run(context.Background(), "list", "./...")
	if err != nil {
		return err
	}
	packages := slices.DeleteFunc(strings.Fields(list), oneGoroutine.MatchString)
	c := command("go", append([]string{"test", "-json", "-vet=off", "-p", atOnce, "-race", "-timeout", hung}, packages...)...)
	c.Env = append(c.Env, "CGO_ENABLED=1", requireTools)
	return t.goTest("race", c)
}

// longTests are those of which a shorter one of the same kind is here: make
// kill-test and make powercut-test run them all.
const longTests = "^TestDeath_Xfs|^TestPower_Xfs"

// Some things work otherwise on newer kernels than the one of the tests: what is handed
// over there is tried there, too.
const (
	newerKernel = "backports"
	newerTests  = "^TestUpgrade_"
)

func guest(t *tally) error {
	if os.Getenv("URBD_SKIP_GUEST") == "1" {
		t.warn("GUEST TESTS SKIPPED, nothing ran on real ublk (URBD_SKIP_GUEST=1)")
		return nil
	}
	args := []string{"run", "./scripts/guesttest", "-json", "-skip", longTests}
	var released []string // their daemons are upgraded, and taken back to, below a mounted file system
	for _, commit := range gotool.Releases {
		if gotool.HasCommit(commit) {
			released = append(released, commit)
		} else {
			t.warn("NO UPGRADE FROM A RELEASED VERSION: this checkout does not have the commit " + commit)
		}
	}
	args = append(args, "-released", strings.Join(released, ","))
	return t.goTest("guest", command("go", args...))
}

// guestNewer is one guest, which leaves a core to the simulator.
func guestNewer(t *tally) error {
	if os.Getenv("URBD_SKIP_GUEST") == "1" {
		return nil // the stage guest says so
	}
	c := command("go", "run", "./scripts/guesttest", "-json", "-out", "out/guest-newer", "-run", newerTests)
	c.Env = append(c.Env, "URBD_GUEST_KERNEL="+newerKernel)
	return t.goTest("guest with a newer kernel", c)
}

// command runs with this process's environment, without cgo. Tests that draw do it from
// fixed seeds: the same commit gets the same verdict twice.
func command(name string, args ...string) *exec.Cmd {
	c := exec.Command(name, args...)
	c.Env = append(os.Environ(), "CGO_ENABLED=0", "RAPID_SEED=1", "URBD_SEED=1")
	return c
}

// check runs a tool that is silent when all is well.
func (t *tally) check(name string, c *exec.Cmd) error {
	out, err := c.CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil || text != "" {
		t.fail(name, text)
		return err
	}
	t.passed++
	return nil
}
