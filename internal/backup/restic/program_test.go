package restic

import (
	"os/exec"
	"strings"
	"testing"
)

func TestCorruptLockHasAdvice(t *testing.T) {
	c := &run{args: []string{"check"}}
	c.said.Write([]byte("unable to create lock in backend: ciphertext verification failed\n"))
	if err := c.explain(exec.Command("false").Run()); !strings.Contains(err.Error(), "'restic unlock --remove-all'") {
		t.Errorf("the error is: %v", err)
	}
}

func TestErrorInJSONIsShownAsText(t *testing.T) {
	var said lastLines
	said.Write([]byte("a warning first\n" + `{"message_type":"exit_error","code":1,"message":"Fatal: LoadRaw(\u003ckey/577ec37113\u003e): invalid data returned"}` + "\n"))
	if got, want := said.summary(), "a warning first; Fatal: LoadRaw(<key/577ec37113>): invalid data returned"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
