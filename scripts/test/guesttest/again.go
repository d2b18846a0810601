package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/scripts/lab"
)

// attempt is a test that ended, with all its events.
type attempt struct {
	pkg, test string
	events    []event
}

func (a attempt) passed() bool { return a.events[len(a.events)-1].Action == "pass" }

// text is what the test said.
func (a attempt) text() string {
	var b strings.Builder
	for _, e := range a.events {
		b.WriteString(e.Output)
	}
	return b.String()
}

// repeat runs each failed test once more, alone. One that passes then counts as passed, and is reported as flaky. A
// test that has reported lost data or a panic stays failed.
func repeat(ctx context.Context, o options, groups []group, out *reporter) {
	for _, first := range out.takeEnded() {
		g, found := only(groups, first)
		why := first.grave(o.out)
		if !found || why != "" || ctx.Err() != nil {
			if why != "" {
				out.note(first.test + " does not run again: " + why)
			}
			out.publish(first.events...)
			continue
		}
		out.note(first.test + " failed and runs once more, alone")
		alone := o
		alone.out = filepath.Join(o.out, "again", first.test)
		second := newReporter(o.json, false)
		second.holds, second.silent = true, true
		runGroup(ctx, alone, g, second)
		out.publish(settle(first, second.takeEnded())...)
	}
}

// settle returns the final events of a test that failed at first, given its second attempt. A warning of the guest's
// kernel can still fail it.
func settle(first attempt, again []attempt) (events []event) {
	if len(again) == 1 && again[0].passed() {
		return append([]event{{Action: flaky, Package: first.pkg, Test: first.test, Output: first.text()}}, again[0].events...)
	}
	last := len(first.events) - 1
	events = append(events, first.events[:last]...)
	for _, a := range again {
		events = append(events, event{Action: "output", Package: first.pkg, Test: first.test, Output: "and once more, alone:\n" + a.text()})
	}
	return append(events, first.events[last])
}

// only returns the group of a test with nothing else in it.
func only(groups []group, a attempt) (group, bool) {
	for _, g := range groups {
		for _, j := range g.jobs {
			for _, test := range j.tests {
				if j.pkg == a.pkg && test == a.test {
					return group{g.name, []job{{j.program, []string{test}}}}, true
				}
			}
		}
	}
	return group{}, false
}

// grave returns the line that forbids a retry, from the test's output or from a daemon's log below out.
func (a attempt) grave(out string) string {
	provoked := lab.Provoked(a.text())
	if why := lab.Grave(a.text(), provoked...); why != "" {
		return why
	}
	logs, _ := filepath.Glob(filepath.Join(out, "*", a.test, "*.log"))
	lives, _ := filepath.Glob(filepath.Join(out, a.test, "*", a.test, "*.log"))
	for _, log := range append(logs, lives...) {
		if text, err := os.ReadFile(log); err == nil {
			if why := lab.Grave(string(text), provoked...); why != "" {
				return fmt.Sprintf("%s: %s", log, why)
			}
		}
	}
	return ""
}
