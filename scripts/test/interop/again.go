package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/interop/rows"
)

// otherData matches the lines in which a row reports that a pair has stored or read wrong data.
var otherData = regexp.MustCompile(`(?m)^.*( data is "|, "[ABC]+ read .*said is "|the disks differ).*$`)

// grave returns why a row that failed may not run again: other data, or a panic. The logs
// of its guest tell of a panic in any of its rows.
func grave(said string, logs []string) string {
	if why := otherData.FindString(said); why != "" {
		return why
	}
	if why := lab.Grave(said); why != "" {
		return why
	}
	for _, log := range logs {
		text, err := os.ReadFile(log)
		if err != nil {
			continue
		}
		if why := panicked.Find(text); why != nil {
			return fmt.Sprintf("%s: %s", log, why)
		}
	}
	return ""
}

// panicked matches a panic in the log of an urbd daemon. Rows make I/O fail on purpose, so other errors in that log
// mean nothing.
var panicked = regexp.MustCompile(`(?m)^.*(^panic: |^fatal error: |engine died).*$`)

// repeat runs each row that failed once more, alone. One that passes then counts as passed,
// and is named as flaky.
func (t *results) repeat(ctx context.Context, o options, bin string, all []*rows.Row) {
	logs, _ := filepath.Glob(filepath.Join(o.out, "guest-*", "interop", "*urbd*.log"))
	for _, r := range all {
		said, failed := t.said[r.Name]
		if !failed || ctx.Err() != nil {
			continue
		}
		if why := grave(said, logs); why != "" {
			fmt.Printf("%s does not run again: %s\n", r.Name, strings.TrimSpace(why))
			continue
		}
		alone, second := o, newResults()
		alone.out = filepath.Join(o.out, "again", r.Name)
		second.silent = true
		second.guest(ctx, alone, bin, 0, []string{r.Name})
		if !second.done[r.Name] || second.failed > 0 {
			fmt.Printf("%s failed again, alone:\n%s", r.Name, second.said[r.Name])
			continue
		}
		t.done[r.Name] = true
		t.failed--
		for rule := range second.rules {
			t.rules[rule] = true
		}
		fmt.Printf("FLAKY %s failed, and passed when it ran again, alone. It said:\n    %s\n", r.Name,
			strings.ReplaceAll(strings.TrimSpace(said), "\n", "\n    "))
	}
}
