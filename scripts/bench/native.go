package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/urbd/urbd/scripts/gotool"
)

// natively runs TestNative. The measurement is a test because only tests can make a cluster on this machine.
func natively(ctx context.Context, o options) error {
	if last := gotool.Upgradable[0]; gotool.HasCommit(last) { // Some benchmarks build that release, where they have no network.
		if err := gotool.FetchModules(ctx, last); err != nil {
			return err
		}
	}
	if strings.HasPrefix(o.run, large+"/") {
		return largeNatively(ctx, o)
	}
	out, err := filepath.Abs(o.out)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "urbd-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	program := filepath.Join(dir, "bench.test")
	if _, err := gotool.Run(ctx, "test", "-c", "-trimpath", "-o", program, "./scripts/bench"); err != nil {
		return err
	}
	if !strings.HasPrefix(o.run, slowPrefix) {
		c := exec.CommandContext(ctx, program, "-test.v", "-test.run=^TestNative$", "-load="+o.run, fmt.Sprintf("-rounds=%d", o.rounds),
			fmt.Sprintf("-time=%v", o.time), fmt.Sprintf("-size=%d", o.sizeMB), "-dir="+o.dir, "-out="+out)
		if err := runAloud(c); err != nil || o.run != "." {
			return err
		}
	}
	c := exec.CommandContext(ctx, program, "-test.run=^TestSlow$", "-slow="+o.run, fmt.Sprintf("-time=%v", o.slowTime),
		fmt.Sprintf("-unit=%v", o.unit), fmt.Sprintf("-rounds=%d", o.rounds), "-out="+out)
	if err := runAloud(c); err != nil || o.run != "." {
		return err
	}
	return largeNatively(ctx, o)
}

// largeNatively runs the benchmarks of large volumes, resyncs, scrubs, dead nodes and many resources. What follows
// "large/" in -run chooses among Attach, RandomWrites/memory, RandomWrites/disk, Checksums, Scattered, NewVolume, Idle,
// SlowDisk, BesideWrites, BesideLightWork, Backup, View, Scrub, DeadNode, FailOver, IdleService, FarCopy, SingleFault, Many
// and Witness.
func largeNatively(ctx context.Context, o options) error {
	which := cmp.Or(strings.TrimPrefix(o.run, large+"/"), ".")
	test := func(pkg string, args ...string) *exec.Cmd {
		return exec.CommandContext(ctx, "go", append([]string{"test", "-count=1", "-v", "-timeout=0", "./" + pkg}, args...)...)
	}
	bench := func(pkg, which string, args ...string) *exec.Cmd {
		return test(pkg, append([]string{"-run=^$", "-bench=" + which, "-benchtime=1x"}, args...)...)
	}
	steps := []*exec.Cmd{
		bench("scripts/test/native/large", which, fmt.Sprintf("-rounds=%d", o.rounds), fmt.Sprintf("-time=%v", o.time), "-dir="+o.dir),
		bench("scripts/test/native/resync", which),
		bench("internal/scrub/e2e", which),
		bench("internal/view/e2e", which),
	}
	if which == "." || which == "DeadNode" {
		steps = append(steps, bench("scripts/test/native/cluster", "DeadNode"))
	}
	if which == "." || which == "FailOver" || which == "IdleService" {
		steps = append(steps, bench("internal/service/e2e", which))
	}
	if which == "." || which == "FarCopy" {
		steps = append(steps, bench("internal/backup/farcopy/e2e", "FarCopy"))
	}
	if which == "." || which == "SingleFault" {
		steps = append(steps, bench("scripts/test/native/cluster", "SingleFault"))
	}
	if which == "." || which == "Witness" {
		steps = append(steps, bench("internal/witness/e2e", "FailOver"), bench("scripts/test/native/many", "Witness"))
	}
	if which == "." || which == "Many" {
		many := test("scripts/test/native/many", "-run=^TestMany$")
		many.Env = append(os.Environ(), "URBD_MANY=1000")
		steps = append(steps, many)
	}
	for _, step := range steps {
		if err := runAloud(step); err != nil {
			return err
		}
	}
	return nil
}

// runAloud runs a program with our standard output. The program ends when this process does.
func runAloud(c *exec.Cmd) error {
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	return c.Run()
}
