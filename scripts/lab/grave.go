package lab

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// grave is how tests, fio, and the tools that check file systems say that data are lost or
// differ, and a Go program or a kernel that it died of a defect.
var grave = regexp.MustCompile(`(?m)^.*(\bdiffer\b|\bfio: |fio (.*ended|.*exit) status|verify: |verify failed` +
	`|(cmp|diff|fsck|xfs_repair|sum|fio)\b.*exit status|was fsynced|holds \d+, want \d+` +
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

// Grave returns the line of a failed test's output, or of a daemon's log, that tells of a failure
// which no second run may excuse. It returns "" if there is none. Lines with provoked words don't count.
func Grave(text string, provoked ...string) string {
	for _, line := range grave.FindAllString(remark.ReplaceAllString(text, ""), -1) {
		if !slices.ContainsFunc(provoked, func(words string) bool { return strings.Contains(line, words) }) {
			return line
		}
	}
	return ""
}
