package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"
)

// event is what test2json writes, one per line.
type event struct {
	Time    time.Time `json:",omitzero"`
	Action  string
	Package string
	Test    string  `json:",omitempty"`
	Elapsed float64 `json:",omitempty"`
	Output  string  `json:",omitempty"`
}

// flaky is the action of an event, ours alone, before that of a test that passed at
// its second try: its output is that of the first.
const flaky = "flaky"

// reporter gathers the events of all guests into one stream. Every package ends
// once, after its last guest, as go test would have it.
type reporter struct {
	mu       sync.Mutex
	json     bool
	verbose  bool // what tests say is printed at once
	holds    bool // a test is reported when it ended, and what failed only by takeEnded
	silent   bool // with holds: what passed, too
	running  map[string][]event
	ended    []attempt
	flaky    []event         // tests that failed and then passed, with what they said first
	packages map[string]bool // failed, by package
	output   map[string]*strings.Builder
	passed   int
	failed   int
	skipped  int
}

func newReporter(asJSON, verbose bool) *reporter {
	return &reporter{json: asJSON, verbose: verbose, packages: map[string]bool{}, output: map[string]*strings.Builder{}, running: map[string][]event{}}
}

// take handles one event of a guest. Those of the package as a whole are left out:
// a package may run in many guests.
func (r *reporter) take(e event) {
	if e.Test == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.holds {
		r.report(e)
		return
	}
	name, _, sub := strings.Cut(e.Test, "/")
	key := e.Package + " " + name
	r.running[key] = append(r.running[key], e)
	if sub || e.Action != "pass" && e.Action != "fail" && e.Action != "skip" {
		return
	}
	events := r.running[key]
	delete(r.running, key)
	if e.Action == "fail" || r.silent {
		r.ended = append(r.ended, attempt{e.Package, name, events})
		return
	}
	for _, e := range events {
		r.report(e)
	}
}

// takeEnded returns the tests that were held back.
func (r *reporter) takeEnded() []attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	ended := r.ended
	r.ended = nil
	return ended
}

// publish reports events that were held back.
func (r *reporter) publish(events ...event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range events {
		r.report(e)
	}
}

// report counts an event and prints it.
func (r *reporter) report(e event) {
	failed := e.Action == "fail"
	r.packages[e.Package] = r.packages[e.Package] || failed
	top := !strings.Contains(e.Test, "/")
	switch {
	case top && failed:
		r.failed++
	case top && e.Action == "pass":
		r.passed++
	case top && e.Action == "skip":
		r.skipped++
	case e.Action == flaky:
		r.flaky = append(r.flaky, e)
	}
	if r.json {
		r.write(e)
		return
	}
	r.text(e, top)
}

func (r *reporter) write(e event) {
	line, err := json.Marshal(e)
	if err != nil {
		panic(err) // strings and numbers
	}
	os.Stdout.Write(append(line, '\n'))
}

// text prints a test when it ended: one line, with its output if it failed. A verbose one
// prints what tests say as they say it: some go on for half an hour.
func (r *reporter) text(e event, top bool) {
	key := e.Package + " " + strings.SplitN(e.Test, "/", 2)[0]
	if e.Action == "output" && r.verbose {
		fmt.Print(e.Output)
		return
	}
	if e.Action == "output" {
		if r.output[key] == nil {
			r.output[key] = &strings.Builder{}
		}
		r.output[key].WriteString(e.Output)
		return
	}
	if !top || e.Action != "pass" && e.Action != "fail" && e.Action != "skip" {
		return
	}
	fmt.Printf("%-4s  %s (%.1fs)\n", e.Action, e.Test, e.Elapsed)
	if e.Action != "pass" && r.output[key] != nil {
		fmt.Print(r.output[key].String())
	}
}

// verdict is a test's end as seen from outside.
func (r *reporter) verdict(pkg, test, action, text string) {
	r.take(event{Action: "run", Package: pkg, Test: test})
	r.take(event{Action: "output", Package: pkg, Test: test, Output: text})
	r.take(event{Action: action, Package: pkg, Test: test})
}

// failAll ends every test of jobs as failed.
func (r *reporter) failAll(jobs []job, text string) {
	for _, j := range jobs {
		for _, test := range j.tests {
			r.verdict(j.pkg, test, "fail", text)
		}
	}
}

// note tells a person what goes on.
func (r *reporter) note(text string) { fmt.Fprintln(os.Stderr, text) }

// end closes every package and returns how many tests failed.
func (r *reporter) end() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.json {
		for _, e := range r.flaky {
			fmt.Printf("!!! FLAKY: %s failed, and passed when it ran again, alone. It said:\n%s\n", e.Test, strings.TrimRight(e.Output, "\n"))
		}
		if r.skipped > 0 {
			fmt.Printf("%d skipped\n", r.skipped)
		}
		fmt.Printf("%d passed, %d failed\n", r.passed, r.failed)
		return r.failed
	}
	for pkg, failed := range r.packages {
		action := "pass"
		if failed {
			action = "fail"
		}
		r.write(event{Action: action, Package: pkg})
	}
	return r.failed
}
