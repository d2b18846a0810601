package main

import (
	"fmt"
	"os/exec"
	"strings"
)

// A lateTest has missed a deadline, and has no verdict yet.
type lateTest struct {
	name   string    // with its stage and its package
	output string    // of the first run
	again  *exec.Cmd // runs only this test
}

// retry runs each late test once more. Nothing else may run meanwhile. A test that passes now counts as passed, and is
// reported as flaky.
func (t *outcome) retry(late []lateTest) {
	for _, l := range late {
		fmt.Printf("%s missed a deadline, and runs once more, alone\n", l.name)
		var second outcome
		err := second.goTest("second run of", l.again)
		t.cpu += second.cpu
		if err != nil || second.failed > 0 || second.passed == 0 {
			t.fail(l.name, "It failed twice. The first run said:\n"+strings.TrimRight(l.output, "\n"))
			continue
		}
		t.passed += second.passed
		t.noteFlaky(l.name, l.output)
	}
}
