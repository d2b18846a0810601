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
		if err == nil ||
			errors.Is(err, ErrNoSSH) != (cause == ErrNoSSH) || errors.Is(err, ErrNoUrbdadm) != (cause == ErrNoUrbdadm) {
			t.Errorf("exit code %s: %v, want %v", code, err, cause)
		}
	}
}

// The texts are those of OpenSSH 9.
func TestReasonReachesTheCaller(t *testing.T) {
	install(t, map[string]string{"ssh": `printf %s "$SAID" >&2; exit $CODE`})
	const frame = "@@@@@@@@@@@\r\n@    WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!     @\r\n@@@@@@@@@@@\r\n"
	for _, x := range []struct{ code, said, want string }{
		{"255", strings.Repeat("Authorised use only.\n", 500) + "root@node: Permission denied (publickey).\r\n",
			"ssh has failed: root@node: Permission denied (publickey)"},
		{"255", frame + "Add correct host key.\r\nOffending key in known_hosts:1\r\n  remove with:\r\n  ssh-keygen -R node\r\n" +
			"Host key for node has changed and you have requested strict checking.\r\nHost key verification failed.\r\n",
			"ssh has failed: Offending key in known_hosts:1; Host key for node has changed and you have requested strict checking; Host key verification failed"},
		{"255", "Welcome\nReceived disconnect: Too many authentication failures\r\nDisconnected from node\r\n",
			"ssh has failed: Received disconnect: Too many authentication failures; Disconnected from node"},
		{"255", "ssh: Could not resolve hostname node\r\n", "ssh has failed: ssh: Could not resolve hostname node"},
		{"255", "Welcome\nno \x1b[2Jway\n\n", "ssh has failed: no [2Jway"},
		{"255", "", "ssh has failed"},
		{"127", "Welcome\nsh: urbdadm: not found\n", ErrNoUrbdadm.Error()},
		{"126", "Welcome\nsh: urbdadm: Permission denied\n", "exit status 126: sh: urbdadm: Permission denied"},
	} {
		t.Setenv("CODE", x.code)
		t.Setenv("SAID", x.said)
		var shown strings.Builder
		s, err := Open("node", Service, &shown)
		if err == nil {
			err = s.Ask(struct{}{}, new(struct{}))
		}
		if err == nil || !strings.Contains(err.Error(), x.want) || strings.Contains(err.Error(), "Welcome") || shown.String() != x.said {
			t.Errorf("a session: %v, want %s", err, x.want)
		}
		if err := SSH(t.Context(), "node", Lasting).Run(); err == nil || err.Error() != x.want {
			t.Errorf("a command: %v, want %s", err, x.want)
		}
	}
	t.Setenv("PATH", t.TempDir())
	if _, err := Open("node", "verb", nil); err == nil || !strings.Contains(err.Error(), "the program ssh was not found") {
		t.Errorf("without ssh: %v", err)
	}
}
