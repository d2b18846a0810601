package promoter

import (
	"strings"
	"testing"
	"time"
)

func TestRunCheck(t *testing.T) {
	for command, want := range map[string]string{
		"true":                    "",
		"sleep 600 & echo fine":   "",
		"echo refused; exit 2":    "(exit status 2)\nrefused",
		"seq 100000; false":       "(exit status 1)\n1 2 3",
		"/no/such/program -q >&2": "(exit status 127)",
	} {
		if got := runCheck(t.Context(), command, time.Minute); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
	if got := runCheck(t.Context(), "sleep 600 | cat", time.Millisecond); !strings.Contains(got, "no answer") {
		t.Errorf("a check that hangs: %q", got)
	}
}
