package series

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The test program is a tool that serves.
func TestMain(m *testing.M) {
	Serve(func(args []string, out, err io.Writer) int {
		switch args[0] {
		case "panic":
			panic("as a tool may")
		case "hang":
			time.Sleep(time.Hour)
		}
		fmt.Fprint(out, strings.Join(args, ","), os.Getenv("SERIES_TEST"))
		fmt.Fprint(err, len(args))
		return len(args)
	})
	os.Exit(m.Run())
}

func start(t *testing.T, stderr io.Writer) *Tool {
	t.Helper()
	tool, err := Start(os.Args[0], stderr)
	if err != nil {
		t.Fatal(err)
	}
	return tool
}

func TestRun(t *testing.T) {
	var stderr bytes.Buffer
	tool := start(t, &stderr)
	for _, c := range []struct {
		args, env []string
		want      End
	}{
		{[]string{"a"}, nil, End{1, []byte("a"), []byte("1")}},
		{[]string{"\xff\x00", "b"}, []string{"SERIES_TEST==x"}, End{2, []byte("\xff\x00,b=x"), []byte("2")}},
		{[]string{"c"}, nil, End{1, []byte("c"), []byte("1")}}, // the environment is as before
	} {
		e, err := tool.Run(context.Background(), c.args, c.env)
		if err != nil || e.Code != c.want.Code || !bytes.Equal(e.Out, c.want.Out) || !bytes.Equal(e.Err, c.want.Err) {
			t.Errorf("%q: %d %q %q, %v", c.args, e.Code, e.Out, e.Err, err)
		}
	}
	if err := tool.Close(); err != nil || stderr.Len() > 0 {
		t.Errorf("the end of the tool: %v\n%s", err, &stderr)
	}
}

// A tool that crashes or hangs is one whose process did.
func TestTrouble(t *testing.T) {
	var stderr bytes.Buffer
	var exit *exec.ExitError
	if _, err := start(t, &stderr).Run(context.Background(), []string{"panic"}, nil); !errors.As(err, &exit) || exit.ExitCode() != 2 || !strings.Contains(stderr.String(), "as a tool may") {
		t.Errorf("after a panic: %v\n%s", err, &stderr)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if _, err := start(t, io.Discard).Run(ctx, []string{"hang"}, nil); !errors.As(err, &exit) || exit.ExitCode() != -1 {
		t.Errorf("after the time: %v", err)
	}
}

// lateAnswer is an answer that arrives just as the caller's time is up.
type lateAnswer struct {
	io.Reader
	timeIsUp func()
}

func (a lateAnswer) Read(b []byte) (int, error) {
	a.timeIsUp()
	return a.Reader.Read(b)
}

// The tool is killed when the time is up. Run must not report success then, or the next command would fail in its place.
func TestAnswerAtTheDeadline(t *testing.T) {
	var answer bytes.Buffer
	if err := gob.NewEncoder(&answer).Encode(End{}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	tool := start(t, io.Discard)
	tool.ends = gob.NewDecoder(lateAnswer{&answer, cancel})
	if _, err := tool.Run(ctx, []string{"a"}, nil); err == nil {
		t.Errorf("Run has succeeded, and the tool has ended with: %v", tool.Close())
	}
}

// What does not serve is said to, and what it complains of is not heard.
func TestOther(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tool")
	if err := os.WriteFile(path, []byte("#!/bin/sh\necho \"unknown $1\" >&2\nexit 20\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	if _, err := Start(path, &stderr); !errors.Is(err, ErrOther) || stderr.Len() > 0 {
		t.Errorf("%v\n%s", err, &stderr)
	}
}
