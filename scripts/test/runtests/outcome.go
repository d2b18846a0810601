package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"
)

// event is what cmd/test2json writes, one per line.
type event struct {
	Action      string
	Package     string
	ImportPath  string // of build-output and build-fail
	Test        string
	Elapsed     float64 // seconds
	Output      string
	OutputType  string // "error" and "error-continue" are what Errorf and Fatalf say.
	FailedBuild string
}

// outcome counts across stages and keeps what has to be said again at the end.
type outcome struct {
	passed, failed, skipped int
	failures                []string
	warnings                []string
	flaky                   []string      // with what they said when they failed
	cpu                     time.Duration // of its commands, and of the processes that those waited for

	// rerun returns the command that runs one test of a package. Where it is set, a test that has missed a deadline is not
	// counted, and is added to late.
	rerun func(pkg, test string) *exec.Cmd
	late  []lateTest
}

// spent notes the CPU time of a command that has ended.
func (t *outcome) spent(c *exec.Cmd) {
	if s := c.ProcessState; s != nil {
		t.cpu += s.UserTime() + s.SystemTime()
	}
}

func (t *outcome) fail(name, text string) {
	t.failed++
	t.failures = append(t.failures, name)
	fmt.Printf("--- FAIL: %s\n%s\n", name, strings.TrimRight(text, "\n"))
}

func (t *outcome) warn(text string) {
	t.warnings = append(t.warnings, text)
	fmt.Printf("!!! %s\n", text)
}

// noteFlaky notes what failed and passed when it ran again, alone.
func (t *outcome) noteFlaky(name, text string) {
	t.flaky = append(t.flaky, fmt.Sprintf("%s failed, and passed when it ran again, alone. It said:\n%s", name, strings.TrimRight(text, "\n")))
}

// add takes over what another one counted.
func (t *outcome) add(o *outcome) {
	t.passed, t.failed, t.skipped = t.passed+o.passed, t.failed+o.failed, t.skipped+o.skipped
	t.failures, t.warnings = append(t.failures, o.failures...), append(t.warnings, o.warnings...)
	t.flaky = append(t.flaky, o.flaky...)
	t.late = append(t.late, o.late...)
	t.cpu += o.cpu
}

func (t *outcome) report() {
	fmt.Println()
	for _, w := range t.warnings {
		fmt.Printf("!!! %s\n", w)
	}
	for _, u := range t.flaky {
		fmt.Printf("!!! FLAKY: %s\n", u)
	}
	for _, f := range t.failures {
		fmt.Printf("failed: %s\n", f)
	}
	if t.skipped > 0 {
		fmt.Printf("%d skipped, each said why\n", t.skipped)
	}
	if n := len(t.flaky); n > 0 {
		fmt.Printf("%d FLAKY, see above: to be fixed like any defect\n", n)
	}
	fmt.Printf("%d passed, %d failed\n", t.passed, t.failed)
}

// count runs a command and has read count what it says until its end. A command that
// fails although nothing that was counted did is an error.
func (t *outcome) count(stage string, c *exec.Cmd, read func(stage string, r io.Reader)) error {
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	before := t.failed + len(t.late)
	read(stage, out)
	err = c.Wait()
	t.spent(c)
	if err != nil && t.failed+len(t.late) == before {
		return fmt.Errorf("%s: %w, though nothing failed that was counted", stage, err)
	}
	return nil
}

// goTest runs a command that writes test events and counts them.
func (t *outcome) goTest(stage string, c *exec.Cmd) error { return t.count(stage, c, t.read) }

// read counts the events of one run until its end.
func (t *outcome) read(stage string, r io.Reader) {
	s := bufio.NewScanner(r)
	s.Buffer(nil, 16<<20)
	packages := map[string]*pkg{}
	build := map[string]*strings.Builder{}
	for s.Scan() {
		var e event
		if err := json.Unmarshal(s.Bytes(), &e); err != nil || e.Action == "" {
			fmt.Println(s.Text())
			continue
		}
		if e.Action == "build-output" {
			appendTo(build, e.ImportPath, e.Output)
			continue
		}
		if e.Package == "" {
			continue
		}
		p := packages[e.Package]
		if p == nil {
			p = newPkg(e.Package)
			packages[e.Package] = p
		}
		if p.take(e) {
			p.count(t, stage, e, build)
			delete(packages, e.Package)
		}
	}
	for name := range packages {
		t.fail(stage+" "+name, "the tests of this package did not end")
	}
}

func appendTo(m map[string]*strings.Builder, key, text string) {
	if m[key] == nil {
		m[key] = &strings.Builder{}
	}
	m[key].WriteString(text)
}
