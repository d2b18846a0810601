package main

import (
	"slices"
	"strings"
	"sync"
	"testing"
)

// Each package is in exactly one of the three stages of unit tests, and slow ones begin first.
func TestPackages(t *testing.T) {
	all, err := packages(func(string) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range slow {
		if all[i] != module+name {
			t.Errorf("package %d is %s, want %s: has that one moved?", i, all[i], name)
		}
	}
	for _, pkg := range all {
		if in := []bool{isWaiting(pkg), pure.MatchString(pkg), mayRace(pkg)}; len(slices.DeleteFunc(in, func(is bool) bool { return !is })) != 1 {
			t.Errorf("%s is tested twice, or not at all", pkg)
		}
	}
	for _, name := range []string{"control/node", "replication/engine", "transport/tcp", "ublk/nbd", "cmd/urbd"} {
		if !mayRace(module + name) {
			t.Errorf("%s does not run under the race detector", name)
		}
	}
}

// "make test" runs each stage once and counts all of them, and no guest that measures pauses
// begins beside the tests of this machine.
func TestEverything(t *testing.T) {
	t.Setenv("URBD_SKIP_GUEST", "1") // the stages guest and interop say so, and start nothing
	real := stages
	t.Cleanup(func() { stages = real })
	stages = map[string]func(*tally) error{}
	var mu sync.Mutex
	var ran []string
	for name := range real {
		stages[name] = func(t *tally) error {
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
		if !strings.HasPrefix(name, "quick") && times != 1 {
			t.Errorf("the stage %s ran %d times", name, times)
		}
	}
}
