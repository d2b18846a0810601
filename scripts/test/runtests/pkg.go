package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/scripts/lab"
)

// pkg is what one package's tests said so far.
type pkg struct {
	name   string
	output map[string]*strings.Builder // by test, "" for the package itself
	result map[string]string           // "pass", "fail" or "skip", by test
	order  []string
	first  map[string]string   // what tests said that failed before they passed, alone
	errors map[string][]string // the messages of Errorf and Fatalf in their order, by the test at the top
	slow   []string            // the tests that have taken long, each with its time
}

// slowSeconds is the time from which a test is named beside its package's verdict. That shows where "make test" grows.
const slowSeconds = 10

func newPkg(name string) *pkg {
	return &pkg{name: name, output: map[string]*strings.Builder{}, result: map[string]string{}, first: map[string]string{},
		errors: map[string][]string{}}
}

// take notes e and tells whether it was the package's last.
func (p *pkg) take(e event) (last bool) {
	switch e.Action {
	case "output":
		appendTo(p.output, e.Test, e.Output)
		p.noteError(e)
	case "flaky": // of scripts/test/guesttest
		p.first[e.Test] = e.Output
	case "run":
		p.order = append(p.order, e.Test)
		p.result[e.Test] = "fail" // until it says otherwise: a crash leaves no more events
	case "pass", "fail", "skip":
		if e.Test == "" {
			return true
		}
		if _, known := p.result[e.Test]; !known {
			p.order = append(p.order, e.Test)
		}
		p.result[e.Test] = e.Action
		if e.Elapsed >= slowSeconds && !strings.Contains(e.Test, "/") {
			p.slow = append(p.slow, fmt.Sprintf("%s %.0fs", e.Test, e.Elapsed))
		}
	}
	return false
}

// noteError keeps an output that is a message of Errorf or Fatalf, or a further line of such a message.
func (p *pkg) noteError(e event) {
	test := testOf(e.Test)
	messages := p.errors[test]
	switch {
	case e.OutputType == "error":
		p.errors[test] = append(messages, e.Output)
	case e.OutputType == "error-continue" && len(messages) > 0:
		messages[len(messages)-1] += e.Output
	}
}

// testOf returns the test to which a subtest belongs.
func testOf(name string) string {
	test, _, _ := strings.Cut(name, "/")
	return test
}

// textWithSubtests returns all that a test and its subtests have said.
func (p *pkg) textWithSubtests(test string) string {
	var b strings.Builder
	for _, name := range p.order {
		if testOf(name) == test {
			b.WriteString(p.text(name))
		}
	}
	return b.String()
}

// isLate reports whether a test has failed only because it missed a deadline.
func (p *pkg) isLate(test string) bool {
	return p.result[test] == "fail" && p.crash() == "" && lab.MissedDeadline(p.errors[test], p.textWithSubtests(test))
}

// leaf tells whether no other test runs below name.
func (p *pkg) leaf(name string) bool {
	return !slices.ContainsFunc(p.order, func(other string) bool { return strings.HasPrefix(other, name+"/") })
}

// count adds the package to t after its last event, end.
func (p *pkg) count(t *outcome, stage string, end event, build map[string]*strings.Builder) {
	passed, failed := t.passed, t.failed
	isLate := map[string]bool{}
	for _, name := range p.order {
		if t.rerun != nil && name == testOf(name) && p.isLate(name) {
			isLate[name] = true
			t.late = append(t.late, lateTest{stage + " " + p.name + " " + name, p.textWithSubtests(name), t.rerun(p.name, name)})
			fmt.Printf("late  %s %s: %s", p.name, name, p.errors[name][0])
		}
		if isLate[testOf(name)] {
			continue
		}
		p.countTest(t, stage, name)
		if text, ok := p.first[name]; ok {
			t.noteFlaky(stage+" "+p.name+" "+name, text)
		}
	}
	// A package can fail without a test: it does not build, TestMain gave up, it crashed.
	if end.Action == "fail" && t.failed == failed && len(isLate) == 0 {
		text := p.text("")
		if b := build[end.FailedBuild]; b != nil {
			text = b.String() + text
		}
		t.fail(stage+" "+p.name, text)
	}
	switch {
	case t.failed > failed:
		fmt.Printf("FAIL  %s: %d passed, %d failed (%.1fs)\n", p.name, t.passed-passed, t.failed-failed, end.Elapsed)
	case t.passed > passed:
		fmt.Printf("ok    %s: %d passed (%.1fs)\n", p.name, t.passed-passed, end.Elapsed)
	}
	if len(p.slow) > 0 {
		fmt.Printf("      slow: %s\n", strings.Join(p.slow, ", "))
	}
}

// countTest counts one leaf. A parent counts only when it failed by itself, with
// every subtest passed.
func (p *pkg) countTest(t *outcome, stage, name string) {
	result := p.result[name]
	if !p.leaf(name) && (result != "fail" || p.childFailed(name)) {
		return
	}
	switch result {
	case "pass":
		t.passed++
	case "skip":
		t.skipped++
		fmt.Printf("skip  %s %s: %s\n", p.name, name, reason(p.text(name)))
	default:
		t.fail(stage+" "+p.name+" "+name, p.text(name)+p.crash())
	}
}

func (p *pkg) childFailed(name string) bool {
	return slices.ContainsFunc(p.order, func(other string) bool {
		return strings.HasPrefix(other, name+"/") && p.result[other] == "fail"
	})
}

// crash returns what the package said outside its tests if that is more than its verdict.
func (p *pkg) crash() string {
	text := p.text("")
	if strings.Contains(text, "panic:") || strings.Contains(text, "fatal error:") || strings.Contains(text, "guest:") {
		return text
	}
	return ""
}

func (p *pkg) text(test string) string {
	if b := p.output[test]; b != nil {
		return b.String()
	}
	return ""
}

// reason picks the message out of a skipped test's output.
func reason(text string) string {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "===") && !strings.HasPrefix(line, "---") {
			return line
		}
	}
	return "no reason given"
}
