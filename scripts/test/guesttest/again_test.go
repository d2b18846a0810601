package main

import (
	"os"
	"path/filepath"
	"testing"
)

func say(test, action, output string) event {
	return event{Action: action, Package: "p", Test: test, Output: output}
}

// A test that passes at its second try counts as passed and is named, with what it said
// first; one that fails again has failed once.
func TestSettle(t *testing.T) {
	failed := attempt{"p", "TestA", []event{say("TestA", "run", ""), say("TestA", "output", "too late\n"), say("TestA", "fail", "")}}
	passed := attempt{"p", "TestA", []event{say("TestA", "run", ""), say("TestA", "pass", "")}}
	kernel := attempt{"p", "TestKernel_A", []event{say("TestKernel_A", "fail", "")}}
	for name, c := range map[string]struct {
		again         []attempt
		passed, flaky int
	}{
		"passes":                    {[]attempt{passed}, 1, 1},
		"fails again":               {[]attempt{failed}, 0, 0},
		"passes, kernel complained": {[]attempt{passed, kernel}, 0, 0},
		"did not run":               {nil, 0, 0},
	} {
		r := newReporter(true, false)
		r.publish(settle(failed, c.again)...)
		if r.passed != c.passed || r.failed != 1-c.passed || len(r.flaky) != c.flaky {
			t.Errorf("%s: %d passed, %d failed, %d flaky", name, r.passed, r.failed, len(r.flaky))
		}
		if c.flaky == 1 && r.flaky[0].Output != "too late\n" {
			t.Errorf("%s: it said %q", name, r.flaky[0].Output)
		}
	}
}

// Failures are held back until they may run again; a daemon that panicked forbids that.
func TestHeldBack(t *testing.T) {
	r := newReporter(true, false)
	r.holds = true
	for _, e := range []event{say("TestA", "run", ""), say("TestB", "run", ""), say("TestA/x", "fail", "too late"), say("TestB", "pass", ""), say("TestA", "fail", "")} {
		r.take(e)
	}
	held := r.takeEnded()
	if r.passed != 1 || r.failed != 0 || len(held) != 1 || len(held[0].events) != 3 {
		t.Fatalf("%d passed, %d failed, held %v", r.passed, r.failed, held)
	}
	out := t.TempDir()
	if why := held[0].grave(out); why != "" {
		t.Errorf("too late is grave: %s", why)
	}
	logs := filepath.Join(out, "Lab-1", "TestA")
	if err := os.MkdirAll(logs, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(logs, "alice-urbd.log"), []byte("up\npanic: illegal move\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if why := held[0].grave(out); why == "" {
		t.Error("a daemon that panicked is not grave")
	}
}
