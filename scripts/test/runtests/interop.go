package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// interop runs the rows of the differential harness that have the tag of this run's tier, a row as a test.
func interop(t *outcome, flags ...string) error {
	if os.Getenv("URBD_SKIP_GUEST") == "1" {
		t.warn("INTEROP SKIPPED, nothing was compared with kernel DRBD (URBD_SKIP_GUEST=1)")
		return nil
	}
	tag := "short"
	if isAll {
		tag = "quick"
	}
	return t.count("interop", command("go", append([]string{"run", "./scripts/test/interop", "-tag", tag}, flags...)...), t.readRows)
}

// readRows counts rows, one line each: "pass NAME..." or "FAIL NAME...". After "FLAKY
// NAME", which says that one of the latter passed when it ran again, follows indented how
// it had failed.
func (t *outcome) readRows(stage string, r io.Reader) {
	flaky, text := "", ""
	settle := func() {
		if flaky != "" {
			t.noteFlaky(flaky, text)
		}
		flaky, text = "", ""
	}
	defer settle()
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		fmt.Println(lines.Text())
		verdict, rest, _ := strings.Cut(lines.Text(), " ")
		name, _, _ := strings.Cut(rest, " ")
		if flaky != "" && strings.HasPrefix(lines.Text(), "    ") {
			text += lines.Text() + "\n"
			continue
		}
		settle()
		switch verdict {
		case "pass":
			t.passed++
		case "FAIL":
			t.failed++
			t.failures = append(t.failures, stage+" "+name)
		case "FLAKY":
			flaky = stage + " " + name
			t.failures = slices.DeleteFunc(t.failures, func(f string) bool { return f == flaky })
			t.failed--
			t.passed++
		}
	}
}
