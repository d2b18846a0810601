package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/interop/rows"
)

// Rows that found other data, or a daemon that panicked, do not run again.
func TestGrave(t *testing.T) {
	log := filepath.Join(t.TempDir(), "uu-a-urbd.log")
	if err := os.WriteFile(log, []byte("panic: illegal move\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		said string
		logs []string
		want bool
	}{
		{`    uu: after 3, "cut": B data is "5ac1", but "77ab" with kk`, nil, true},
		{`    ku: after 3, "A read 0 4096": said is "5ac1", but "77ab" with kk`, nil, true},
		{"    uu: A and B differ at byte 512", nil, true},
		{`    uu: after 2, "A primary": settled is "no", but nothing with kk`, nil, false},
		{`    uu: after 2, "A primary": settled is "no", but nothing with kk`, []string{log}, true},
	} {
		if got := grave(c.said, c.logs); (got != "") != c.want {
			t.Errorf("grave(%q, %q) = %q", c.said, c.logs, got)
		}
	}
}

// What follows a row that failed is how.
func TestRowsSay(t *testing.T) {
	r := newResults()
	r.read(strings.NewReader("pass one uu:1s\nFAIL two uu:2s\n    uu: B data is \"x\"\npass three uu:1s\nguest ends\n"))
	if !r.done["one"] || !r.done["three"] || r.failed != 1 || r.said["two"] != "    uu: B data is \"x\"\n" {
		t.Errorf("done %v, %d failed, said %q", r.done, r.failed, r.said)
	}
	r.repeat(context.Background(), options{out: t.TempDir()}, "", []*rows.Row{{Name: "one"}, {Name: "two"}})
	if r.done["two"] || r.failed != 1 {
		t.Error("a row with other data was tolerated")
	}
}
