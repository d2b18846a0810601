package main

import (
	"slices"
	"strings"
	"sync"
	"testing"
)

// inTier makes the rest of a test one of "make test-all", or of "make test".
func inTier(t *testing.T, all bool) {
	isAll = all
	t.Cleanup(func() { isAll = false })
}

// "make test-all" runs each package exactly once and leaves no test out, and slow packages begin first.
func TestPackages(t *testing.T) {
	t.Chdir("../../..")
	inTier(t, true)
	all, err := listPackages()
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range slow {
		if all[i].path != module+name {
			t.Errorf("package %d is %s, want %s: has that one moved?", i, all[i].path, name)
		}
	}
	ranIn := map[string][]string{scenarios: {"guest"}}
	for stage := range stages {
		for _, b := range batches(stage, all) {
			for _, pkg := range b.packages {
				ranIn[pkg] = append(ranIn[pkg], stage)
			}
			if len(b.flags) > 0 && !slices.Equal(b.flags, []string{"-skip=^TestSweep$"}) {
				t.Errorf("%s runs with %s", b.packages, b.flags)
			}
		}
	}
	for _, p := range all {
		if len(ranIn[p.path]) != 1 {
			t.Errorf("%s runs in the stages %q", p.path, ranIn[p.path])
		}
	}
	for name, stage := range map[string]string{"control/node": "race", "replication/engine": "race", "transport/tcp": "race",
		"ublk/nbd": "race", "cmd/urbd": "race", "cmd/urbd-csi": "daemons", "internal/view/e2e": "daemons", "replication/sim": "unit-pure"} {
		if !slices.Equal(ranIn[module+name], []string{stage}) {
			t.Errorf("%s runs in %q, want %s", name, ranIn[module+name], stage)
		}
	}
	for _, p := range all {
		if strings.HasSuffix(p.path, "/e2e") && len(p.marks[shortMark]) == 0 {
			t.Errorf(`"make test" has no test of %s: mark one with %s`, p.path, shortMark)
		}
	}
}

// "make test-all" runs each stage once and counts all of them, and no guest that measures pauses
// begins beside the tests of this machine.
func TestEverything(t *testing.T) {
	t.Setenv("URBD_SKIP_GUEST", "1") // the stages guest and interop say so, and start nothing
	inTier(t, true)
	real := stages
	t.Cleanup(func() { stages = real })
	stages = map[string]func(*outcome) error{}
	var mu sync.Mutex
	var ran []string
	for name := range real {
		stages[name] = func(t *outcome) error {
			mu.Lock()
			defer mu.Unlock()
			ran = append(ran, name)
			t.passed++
			return nil
		}
	}
	r := newRun()
	r.everything()
	if slices.Index(ran, "guest-newer") < slices.Index(ran, "race") || r.total.passed != len(ran) {
		t.Errorf("%d passed of %v", r.total.passed, ran)
	}
	for name := range real {
		times := 0
		for _, line := range r.times {
			if strings.HasPrefix(line, name+" ") {
				times++
			}
		}
		if times != 1 {
			t.Errorf("the stage %s ran %d times", name, times)
		}
	}
}
