package lab

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// grave matches the reports of lost or differing data by tests, fio and file system checkers, and the crash of a Go
// program or a kernel.
var grave = regexp.MustCompile(`(?m)^.*(\bdiffer\b|\bfio: |fio (.*ended|.*exit) status|verify: |verify failed` +
	`|(cmp|diff|fsck|xfs_repair|sum|fio)\b.*exit status|was fsynced|holds \d+, want \d+|; acknowledged is ` +
	`|[Ii]nput/output error|I/O error|\bEIO\b|[Cc]orrupt|[Ss]tructure needs cleaning|[Ll]ost data|data (were|was|are) lost` +
	`|^panic: |^fatal error: |SIGSEGV|SIGBUS|engine died|Kernel panic|BUG: |Oops: ).*$`)

// remark is what fio says of a run that is too short for its second half.
var remark = regexp.MustCompile(`(?m)^.*fio: verification read phase will never start.*$`)

// provokedMark begins the line by which a test names words that it provokes.
const provokedMark = "the test provokes: "

// Provokes tells the runner that the test makes a daemon log these words on purpose. Lines that have
// them say nothing about why the test has failed.
func Provokes(t testing.TB, words string) {
	t.Helper()
	t.Log(provokedMark + words)
}

// Provoked returns the words that a test has named with Provokes, given its output.
func Provoked(output string) (all []string) {
	for line := range strings.Lines(output) {
		if _, words, found := strings.Cut(line, provokedMark); found {
			all = append(all, strings.TrimSpace(words))
		}
	}
	return all
}

// Grave returns the line of a failed test's output, or of a daemon's log, that shows a failure too serious for a retry.
// It returns "" if there is none. Lines about faults that the test has provoked do not count.
func Grave(text string, provoked ...string) string {
	for _, line := range grave.FindAllString(remark.ReplaceAllString(text, ""), -1) {
		if !slices.ContainsFunc(provoked, func(words string) bool { return strings.Contains(line, words) }) {
			return line
		}
	}
	return ""
}

// late matches the report of a timeout by a test, or by a program that it runs.
var late = regexp.MustCompile(`\b(not|no|nothing)\b[^:\n]* within (\d|a minute)|no end after \d|no answer (for|in) \d|deadline exceeded|i/o timeout`)

// nodeFailed is the error with which a test ends after one of its goroutines has reported another error.
const nodeFailed = "native: a node failed"

// crashed matches the report of a bug in a daemon's log, which a failed test prints with an indent.
var crashed = regexp.MustCompile(`(?m)^\s*(panic|fatal error): |engine died|SIGSEGV|SIGBUS|DATA RACE`)

// MissedDeadline reports whether a test on this machine has failed only by waiting too long, so that it may run once more.
// errors are its messages of Errorf and Fatalf. output is all that it has printed, with the logs of its daemons.
func MissedDeadline(errors []string, output string) bool {
	isOther := func(message string) bool {
		return Grave(message) != "" || !late.MatchString(message) && !strings.Contains(message, nodeFailed)
	}
	return len(errors) > 0 && late.MatchString(errors[0]) && !slices.ContainsFunc(errors, isOther) && !crashed.MatchString(output)
}
