package promoter

import (
	"os"
	"strings"
	"testing"
	"time"
)

// The manual's way to hand a password over shows it on no command line, and neither does the line itself.
func TestCheckShowsNoPassword(t *testing.T) {
	file := t.TempDir() + "/password"
	if err := os.WriteFile(file, []byte("from-the-file"), 0o600); err != nil {
		t.Fatal(err)
	}
	line := `OTHER=from-the-line PASSWORD=$(cat ` + file + `) sh -c 'test ${#PASSWORD} = 13 && cat /proc/$$/cmdline /proc/$PPID/cmdline'; exit 1`
	if got := runCheck(t.Context(), line, time.Minute); !strings.Contains(got, "cmdline") || strings.Contains(got, "from-the") {
		t.Errorf("the command lines are %q", got)
	}
}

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
