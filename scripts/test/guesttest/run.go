package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/scripts/lab/vm"
)

// runGroups runs groups side by side and returns how many tests failed.
func runGroups(ctx context.Context, o options, groups []group) (failed int) {
	out := newReporter(o.json, o.verbose)
	out.holds = !o.verbose && o.cuts == 1 // who wants every word, or many cuts, wants each failure
	todo := make(chan group, len(groups))
	for _, g := range groups {
		todo <- g
	}
	close(todo)
	var workers sync.WaitGroup
	freeCores := bufio.NewScanner(os.Stdin)
	for range min(o.parallel, len(groups)) {
		if o.wait {
			freeCores.Scan()
		}
		workers.Go(func() {
			for g := range todo {
				runGroup(ctx, o, g, out)
			}
		})
	}
	workers.Wait()
	repeat(ctx, o, groups, out)
	return out.end()
}

// maxFaults bounds how many guests of a group may fall to the emulator.
const maxFaults = 3

// runGroup runs the tests of g. A guest ends with the first failure; the rest gets
// another one. Every guest brings at least one verdict, or counts as a fault.
func runGroup(ctx context.Context, o options, g group, out *reporter) {
	if g.name == powerGroup {
		runPower(ctx, o, g, out)
		return
	}
	if g.name == rebootGroup {
		runReboots(ctx, o, g, out)
		return
	}
	if g.name == smp {
		o.cpus = max(o.cpus, 2)
	}
	faults := 0
	for guest := 1; len(g.jobs) > 0 && faults < maxFaults && ctx.Err() == nil; guest++ {
		before := count(g.jobs)
		g.jobs = runGuest(ctx, o, fmt.Sprintf("%s-%d", g.name, guest), g.jobs, out)
		if count(g.jobs) == before {
			faults++
		}
	}
	out.failAll(g.jobs, "not run: interrupted, or the emulator failed too often\n")
}

// runGuest runs jobs in one guest and returns what has no verdict afterwards.
func runGuest(ctx context.Context, o options, name string, jobs []job, out *reporter) (left []job) {
	dir := filepath.Join(o.out, name)
	events := newSplitter(ctx, jobs, out)
	var errs strings.Builder
	r, err := vm.Run(ctx, vm.Config{
		Args: []string{"sh", "-c", commands(inside(jobs))}, Env: []string{"URBD_BIN=" + vm.Inside(filepath.Dir(jobs[0].path))},
		FewSwitches: true, CPUs: o.cpus, MemMB: o.mem, Timeout: o.timeout, Result: dir,
		Stdout: events, Stderr: &errs, Say: func(f string, a ...any) { out.note(fmt.Sprintf(f, a...)) },
	})
	events.close()
	if emulatorFault(dir) {
		out.note(fmt.Sprintf("guest %s: WARNING: the emulator broke the kernel (int3), its last test runs again", name))
		return events.unfinished()
	}
	why := fmt.Sprintf("guest %s, status %d: %v\n%s", name, r.Status, err, errs.String())
	left = events.settle(why)
	if complaint := vm.Complaint(dir); complaint != "" && err == nil { // else it is told already
		out.verdict(jobs[0].pkg, "TestKernel_"+strings.ReplaceAll(name, "-", "_"), "fail", complaint)
	}
	ran := count(jobs) - count(left)
	if ran == 0 { // it would not be better next time
		out.failAll(left, "did not run: "+why)
		return nil
	}
	out.note(fmt.Sprintf("guest %s: %d tests in %v, %v of CPU, logs in %s", name, ran, r.Took.Round(time.Second), r.CPU.Round(time.Second), dir))
	return left
}

// inside returns jobs with the paths that a guest has for them.
func inside(jobs []job) []job {
	there := slices.Clone(jobs)
	for i := range there {
		there[i].dir, there[i].path = vm.Inside(there[i].dir), vm.Inside(there[i].path)
	}
	return there
}

// emulatorFault tells whether QEMU's emulation lost its race with a kernel that patches
// its own code: the breakpoint of the patch is met where none should be. Nothing that
// runs in the guest can cause that.
func emulatorFault(dir string) bool {
	text, err := os.ReadFile(filepath.Join(dir, "console.log"))
	return err == nil && bytes.Contains(text, []byte("Oops: int3:"))
}
