package main

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab/vm"
)

// This file is the host's side. It starts the guests, compares their disks after each test, and counts.

const diskSize = 1 << 30

// testTimeout is how long a guest may take for a test, beside the time of -soak.
const testTimeout = 20 * time.Minute

// run is one call of the program.
type run struct {
	options
	began  time.Time
	counts map[outcome]int
}

func outside(ctx context.Context, o options) (err error) {
	r := &run{options: o, counts: map[outcome]int{}}
	fileSystems := strings.Fields(o.fileSystems)
	if o.suite == blktests {
		fileSystems = []string{""}
	}
	for _, fs := range fileSystems {
		if lists[fs] == nil {
			return fmt.Errorf("the file system %s is none of xfs, ext4 and btrfs", fs)
		}
	}
	if err := r.prepare(ctx); err != nil {
		return err
	}
	r.began = time.Now()
	left := 0
	for _, fs := range fileSystems {
		tests := r.testsOf(fs)
		for len(tests) > 0 && r.hasTime() && ctx.Err() == nil {
			tests = tests[r.runGuest(ctx, fs, tests):]
		}
		left += len(tests)
	}
	fmt.Printf("%d passed, %d failed, %d not run by the suite, %d left for RESUME=1\n", r.counts[passed], r.counts[failed], r.counts[notRun], left)
	if r.counts[failed] > 0 {
		return errors.New("tests have failed")
	}
	return ctx.Err()
}

// prepare builds the programs, and copies the suite to a place that a guest sees.
func (r *run) prepare(ctx context.Context) (err error) {
	built := map[string]string{xfstests: "ltp/fsstress", blktests: "src/loblksize"}[r.suite]
	if built == "" {
		return fmt.Errorf("the suite %s is neither xfstests nor blktests", r.suite)
	}
	if _, err := os.Stat(filepath.Join(r.tree, built)); r.tree == "" || err != nil {
		return fmt.Errorf("there is no %s in '%s': name a built tree, as in make long JOB=%s SOURCE=../%[3]s", built, r.tree, r.suite)
	}
	if r.out, err = filepath.Abs(filepath.Join(r.out, r.suite)); err != nil {
		return err
	}
	stale := r.out
	if r.resume {
		stale = filepath.Join(r.out, "tree")
	}
	if err := errors.Join(os.RemoveAll(stale), os.MkdirAll(r.out, 0o755)); err != nil {
		return err
	}
	if text, err := exec.CommandContext(ctx, "cp", "-a", r.tree+"/.", filepath.Join(r.out, "tree")).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", r.tree, err, text)
	}
	return gotool.Build(ctx, filepath.Join(r.out, "bin"), "./cmd/urbd", "./cmd/urbdadm", "./cmd/urbdsetup", "./cmd/urbdmeta", "./scripts/test/suites")
}

func (r *run) hasTime() bool { return r.budget == 0 || time.Since(r.began) < r.budget }

// name is what a test is called in the output, and in the list of those that have passed.
func (r *run) name(fs, test string) string {
	if r.soak > 0 {
		test += " for " + r.soak.String()
	}
	return strings.TrimSpace(fs + " " + test)
}

func (r *run) passedFile() string { return filepath.Join(r.out, "passed") }

// testsOf returns the tests that have yet to run on a file system.
func (r *run) testsOf(fs string) []string {
	tests := strings.Fields(r.tests)
	if len(tests) == 0 {
		tests = slices.Clone(lists[fs])
	}
	text, _ := os.ReadFile(r.passedFile()) // It is missing until a test has passed.
	return slices.DeleteFunc(tests, func(test string) bool { return slices.Contains(strings.Split(string(text), "\n"), r.name(fs, test)) })
}

// runGuest runs tests in one guest, and returns how many of them have got an outcome. Unless ctx ends, that is at least one.
func (r *run) runGuest(ctx context.Context, fs string, tests []string) (done int) {
	dir := filepath.Join(r.out, strings.TrimPrefix(fs+"-"+time.Now().Format("0102-150405"), "-"))
	c := vm.Config{
		Args: []string{vm.Inside(filepath.Join(r.out, "bin/suites")), "-suite", r.suite, "-tree", vm.Inside(filepath.Join(r.out, "tree")),
			"-fs", fs, "-soak", r.soak.String(), "-tests", strings.Join(tests, " ")},
		CPUs: 1, FewSwitches: true, Result: dir, Stderr: os.Stderr, Timeout: time.Duration(len(tests)) * (testTimeout + r.soak),
	}
	if r.suite == blktests { // block/008 takes a CPU offline.
		c.CPUs = 2
	}
	for i := range 2 * len(resources) {
		c.Disks = append(c.Disks, vm.Disk{Size: diskSize, File: diskFile(dir, i), Volatile: true})
	}
	reports, out := io.Pipe()
	c.Stdout = out
	var good []string
	hasFailed := false
	var reading sync.WaitGroup
	reading.Go(func() { done, good, hasFailed = r.follow(reports, fs, dir) })
	err := os.MkdirAll(dir, 0o755)
	var result vm.Result
	if err == nil {
		result, err = vm.Run(ctx, c)
	}
	out.Close()
	reading.Wait()
	isInterrupted := ctx.Err() != nil
	if isInterrupted { // The test that was running is left for the next run.
		result.Status, err = 0, nil
	}
	if complaint := vm.Complaint(dir); complaint != "" {
		good, err = nil, errors.Join(err, errors.New(complaint)) // Any of the tests may have caused it.
	}
	err = errors.Join(err, r.notePassed(good))
	if err != nil || result.Status != 0 || done == 0 && !isInterrupted {
		r.counts[failed]++
		fmt.Printf("%s the guest, after %d tests, with status %d: %v\n    its logs are in %s\n", failed, done, result.Status, err, dir)
		if done == 0 || !hasFailed && result.Status != 0 { // The test that it was running gets no second chance.
			done = min(done+1, len(tests))
		}
	} else if !hasFailed {
		for _, d := range c.Disks {
			_ = os.Remove(d.File) // It only takes room.
		}
	}
	return done
}

func diskFile(dir string, i int) string { return filepath.Join(dir, fmt.Sprintf("disk%d", i)) }

// follow checks each report of a guest, and tells the guest whether to go on. good are the names of the tests that have
// passed.
func (r *run) follow(reports io.Reader, fs, dir string) (done int, good []string, hasFailed bool) {
	defer io.Copy(io.Discard, reports)
	lines := bufio.NewScanner(reports)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var rep report
		if json.Unmarshal(lines.Bytes(), &rep) != nil {
			fmt.Println(lines.Text())
			continue
		}
		for i, size := range rep.Sizes {
			if err := compareDisks(diskFile(dir, i), diskFile(dir, len(resources)+i), size); err != nil {
				rep.Outcome, rep.Why = failed, rep.Why+err.Error()+"\n"
			}
		}
		if rep.Outcome == notRun && r.tests == "" {
			rep.Outcome = failed
		}
		r.counts[rep.Outcome]++
		fmt.Printf("%-7s %s (%d s)\n%s", rep.Outcome, r.name(fs, rep.Test), rep.Seconds, rep.Why)
		if rep.Outcome == passed {
			good = append(good, r.name(fs, rep.Test))
		}
		answer := goOn
		if hasFailed = rep.Outcome == failed; hasFailed {
			fmt.Printf("    its logs and disks are in %s\n", dir)
		}
		if hasFailed || !r.hasTime() {
			answer = stop
		}
		if err := os.WriteFile(filepath.Join(dir, answerFile(done, answer)), nil, 0o644); err != nil {
			fmt.Fprintln(os.Stderr, err) // The guest fails for want of the answer.
		}
		done++
	}
	return done, good, hasFailed
}

func (r *run) notePassed(names []string) error {
	text, _ := os.ReadFile(r.passedFile()) // It is missing until a test has passed.
	for _, name := range names {
		text = append(text, name+"\n"...)
	}
	return os.WriteFile(r.passedFile(), text, 0o644)
}
