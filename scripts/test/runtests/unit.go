package main

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"time"
)

// atOnce is how many packages are tested at once: some wait for much of their time.
const atOnce = 4

// hung is the time after which a package's tests count as hanging. It shares two cores with three
// others, on a machine that may be busy. At the lowest priority it may wait for a whole run.
const (
	hung            = "50m"
	hungGuest       = "25m"
	hungLowPriority = "80m"
)

// requireTools makes tests that compare with drbd-utils fail without them:
// "make test" has installed them.
const requireTools = "URBD_REQUIRE_TOOLS=1"

// goTestOf returns the go test of a stage, without packages.
//
// With -trimpath the go command might report a result from another checkout, so -count=1 turns its cache of results off.
// The files are vetted by a stage of their own.
func goTestOf(stage string, m goModule, flags ...string) *exec.Cmd {
	test := []string{"go", "test", "-json", "-vet=off", "-count=1", "-p", fmt.Sprint(atOnce)}
	var c *exec.Cmd
	switch stage {
	case "unit-pure":
		// Its priority is a little above that of the stage sim. The tests of replication/sim use only one core, and would
		// otherwise be left to run alone at the end.
		c = rarelyCollecting(command("nice", slices.Concat([]string{"-n", "14"}, test, []string{"-timeout", hungLowPriority})...))
	case "race":
		c = command(test[0], append(test[1:], "-race", "-timeout", hung)...)
		c.Env = append(c.Env, "CGO_ENABLED=1") // The race detector's runtime is C.
	default:
		c = command(test[0], append(test[1:], "-timeout", hung)...)
	}
	c.Args = append(c.Args, flags...)
	c.Env = append(c.Env, requireTools)
	return m.in(c)
}

// A batch is the packages that one go test runs.
type batch struct {
	module   goModule
	flags    []string
	packages []string
}

// batches divides the packages of a stage. The flags -run and -skip hold for all packages of a command, in which two tests
// may have the same name, so a package with such a flag runs by itself. So does a package with real daemons, whose CPU
// time is worth knowing.
func batches(stage string, all []testPackage) (list []*batch) {
	shared := map[string]*batch{} // by module
	for _, p := range all {
		flags, hasTests := p.selection()
		switch {
		case p.stage() != stage || !hasTests || p.path == scenarios:
		case len(flags) > 0 || p.usesDaemons:
			list = append(list, &batch{p.module, flags, []string{p.path}})
		case shared[p.module.dir] == nil:
			shared[p.module.dir] = &batch{p.module, nil, []string{p.path}}
			list = append(list, shared[p.module.dir])
		default:
			shared[p.module.dir].packages = append(shared[p.module.dir].packages, p.path)
		}
	}
	return list
}

// testStage returns a stage that runs the tests of its packages, with up to so many commands at once.
func testStage(stage string, commands int) func(*outcome) error {
	return func(t *outcome) error {
		all, err := testPackages()
		if err != nil {
			return err
		}
		var (
			running sync.WaitGroup
			mu      sync.Mutex
		)
		slots := make(chan struct{}, commands)
		for _, b := range batches(stage, all) {
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				one, failure := b.run(stage)
				mu.Lock()
				defer mu.Unlock()
				t.add(one)
				err = errors.Join(err, failure)
			})
		}
		running.Wait()
		return err
	}
}

func (b *batch) run(stage string) (*outcome, error) {
	t := &outcome{rerun: func(pkg, test string) *exec.Cmd {
		return goTestOf(stage, b.module, "-run="+pattern(test, ""), pkg)
	}}
	err := t.goTest(stage, goTestOf(stage, b.module, slices.Concat(b.flags, b.packages)...))
	if len(b.packages) == 1 {
		fmt.Printf("      CPU of %s: %v\n", b.packages[0], t.cpu.Round(time.Second))
	}
	return t, err
}
