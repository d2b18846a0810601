// Command runtests runs the stages of "make test" and "make test-all", and sums them up.
//
//	go run ./scripts/test/runtests
//	go run ./scripts/test/runtests vet lint unit
//	go run ./scripts/test/runtests all
//	go run ./scripts/test/runtests long JOB=storm SECONDS=60
//
// Without names all stages run, whatever fails; schedule.go says which of them run beside
// each other. Stages that are named run one after the other. Tests are counted from the
// events of "go test -json", a test with subtests by its subtests; a vet or lint run, and a
// package that does not build, count as one. A table says what time each stage took. The
// last line is "N passed, N failed", and the exit status is 1 if anything failed.
//
// After "all" the stages run the tests of both tiers. tier.go says how a test names its tier.
//
// With "long" it runs a job of "make long" instead; jobs.go has their table.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/scripts/gotool"
)

// stages are the parts of a run, by name. A command of the unit stages tests several packages at once.
var stages = map[string]func(*outcome) error{
	"build":        build,
	"vet":          vet,
	"lint":         lint,
	"unit-waiting": testStage("unit-waiting", 2),
	"unit-pure":    testStage("unit-pure", 2),
	"race":         testStage("race", 1),
	"daemons":      testStage("daemons", atOnce),
	"sim":          simulate,
	"guest":        func(t *outcome) error { return guest(t, nil) },
	"guest-newer":  guestNewer,
	"interop":      func(t *outcome) error { return interop(t) },
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "long" {
		if err := long(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, "make long:", err)
			os.Exit(1)
		}
		return
	}
	r := newRun()
	// What vet and lint say is a finding: that they fetch modules must not be among it.
	if _, err := gotool.Run(context.Background(), "mod", "download"); err != nil {
		r.total.fail("modules", err.Error())
	}
	os.Setenv("GOFLAGS", buildFlags+" "+os.Getenv("GOFLAGS"))
	names := os.Args[1:]
	isAll = len(names) > 0 && names[0] == "all"
	if isAll {
		names = names[1:]
	}
	if len(names) == 0 {
		r.everything()
	}
	for _, name := range names {
		r.named(name)
	}
	r.retry()
	r.printTimes()
	r.total.report()
	if r.total.failed > 0 {
		os.Exit(1)
	}
}

// buildFlags hold for every go command of a run. Programs are built with -trimpath, so tests
// are too, and each package is compiled once. The tables for debuggers are left out, because
// making them takes time. Stack traces do not need them.
const buildFlags = "-trimpath -gcflags=all=-dwarf=false -ldflags=-w"

// build compiles all packages, and links the programs for the stages after it. Stages that
// begin together would otherwise each do that.
func build(t *outcome) error {
	built, err := filepath.Abs("out/built")
	if err != nil {
		return err
	}
	if err := os.RemoveAll(built); err != nil {
		return err
	}
	for _, args := range [][]string{{"./..."}, {"-o", built + "/", "./cmd/..."}} {
		if err := t.check("build", rarelyCollecting(command("go", append([]string{"build"}, args...)...))); err != nil {
			return err
		}
	}
	for _, commit := range gotool.Releases {
		if !isAll || !gotool.HasCommit(commit) { // Only "make test-all" builds the older releases.
			continue
		}
		if err := gotool.FetchModules(context.Background(), commit); err != nil {
			return err
		}
	}
	for _, commit := range gotool.Upgradable {
		dir := gotool.BuiltRelease(built, commit)
		err := os.RemoveAll(dir)
		if err == nil && gotool.HasCommit(commit) {
			err = gotool.BuildPrograms(context.Background(), dir, commit)
		}
		if err != nil {
			return err
		}
	}
	return os.Setenv(gotool.BuiltEnv, built)
}

// command runs with this process's environment, without cgo. Tests that draw do it from
// fixed seeds: the same commit gets the same verdict twice.
func command(name string, args ...string) *exec.Cmd {
	c := exec.Command(name, args...)
	c.Env = append(os.Environ(), "CGO_ENABLED=0", "RAPID_SEED=1", "URBD_SEED=1")
	return c
}

// lowPriority is command for work that only computes: it gets the CPU time that all other
// stages leave, and disturbs no test that has a time limit.
func lowPriority(name string, args ...string) *exec.Cmd {
	return rarelyCollecting(command("nice", append([]string{"-n", "19", name}, args...)...))
}

// rarelyCollecting has Go programs trade memory for CPU time. It is not for tests of the
// daemon, which would inherit it.
func rarelyCollecting(c *exec.Cmd) *exec.Cmd {
	c.Env = append(c.Env, "GOGC=400")
	return c
}

// check runs a tool that is silent when all is well.
func (t *outcome) check(name string, c *exec.Cmd) error {
	out, err := c.CombinedOutput()
	t.spent(c)
	text := strings.TrimSpace(string(out))
	if err != nil || text != "" {
		t.fail(name, text)
		return err
	}
	t.passed++
	return nil
}
