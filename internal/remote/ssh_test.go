package remote

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// install makes shell scripts the programs of a test.
func install(t *testing.T, scripts map[string]string) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range scripts {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

func TestEachArgumentArrivesAsOneWord(t *testing.T) {
	install(t, map[string]string{"ssh": `for last; do :; done; exec sh -c "$last"`, "urbdadm": `printf '[%s]' "$@"`})
	args := []string{"connect", "r0:a", "", "a b", "it's", `"$HOME"`, "`x`;*", "two\nlines", `\`}
	var out strings.Builder
	ssh := SSH(t.Context(), "node", Unattended(time.Second), args...)
	ssh.Stdout, ssh.WaitDelay = &out, 0
	if err := ssh.Run(); err != nil || out.String() != "["+strings.Join(args, "][")+"]" {
		t.Errorf("%q: %v", out.String(), err)
	}
}

func TestExitCodesAreExplained(t *testing.T) {
	install(t, map[string]string{"ssh": `exit $CODE`})
	for code, cause := range map[string]error{"255": ErrNoSSH, "127": ErrNoUrbdadm, "1": nil} {
		t.Setenv("CODE", code)
		err := SSH(t.Context(), "node", Lasting).Run()
		if err == nil || err.Error() != "exit status "+code ||
			errors.Is(err, ErrNoSSH) != (cause == ErrNoSSH) || errors.Is(err, ErrNoUrbdadm) != (cause == ErrNoUrbdadm) {
			t.Errorf("exit code %s: %v, want %v", code, err, cause)
		}
	}
}
