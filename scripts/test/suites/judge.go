package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/urbd/urbd/scripts/lab"
)

// outcome is how a test has ended.
type outcome string

const (
	passed outcome = "passed"
	failed outcome = "FAILED"
	notRun outcome = "not run" // The suite has declined to run the test here.
)

// outcomeOfXfstests finds the line of a test in what "check" has printed. That line has only the test's time if the test
// has passed, and the checks of the file systems and of the kernel's log after it.
func outcomeOfXfstests(test, output string) outcome {
	line := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(test) + ` +(\d+s$|\[not run\])`).FindString(output)
	switch {
	case line == "":
		return failed
	case strings.HasSuffix(line, "]"):
		return notRun
	}
	return passed
}

var blktestsVerdict = regexp.MustCompile(`(?m)^status\t(.*)$`)

// outcomeOfBlktests reads the file in which blktests has stored the result of a test.
func outcomeOfBlktests(result string, status int) outcome {
	verdict := blktestsVerdict.FindStringSubmatch(result)
	switch {
	case status != 0 || verdict == nil:
		return failed
	case verdict[1] == "pass":
		return passed
	case verdict[1] == "not run":
		return notRun
	}
	return failed
}

var lostState = regexp.MustCompile(`(?m)^.*(connection state|disk state).*$`)

// troubleInLog returns the first line in which a daemon reports a changed connection or disk, or a checksum mismatch. A
// resync or a repair would hide such a fault from the other checks.
func troubleInLog(log string) string {
	if alarms := lab.Mismatches(log); len(alarms) > 0 {
		return alarms[0].Line
	}
	return lostState.FindString(log)
}

// compareDisks returns an error unless the first size bytes of two files are equal.
func compareDisks(a, b string, size int64) error {
	if size <= 0 {
		return fmt.Errorf("the volume on %s has no size", a)
	}
	first, errFirst := os.Open(a)
	second, errSecond := os.Open(b)
	defer first.Close()
	defer second.Close()
	if err := errors.Join(errFirst, errSecond); err != nil {
		return err
	}
	at, err := lab.FirstDifference(first, second, size)
	if err == nil && at >= 0 {
		err = fmt.Errorf("%s and %s differ at byte %d", a, b, at)
	}
	return err
}
