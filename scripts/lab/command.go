package lab

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// commandLimit ends a command that hangs.
const commandLimit = 60 * time.Second

// Output is the result of a command.
type Output struct {
	Stdout, Stderr string
	Status         int // exit status; 128 + signal if it was killed
}

// starter starts a command in the right namespaces.
type starter func(*exec.Cmd) error

// here starts a command outside of all nodes.
func here(c *exec.Cmd) error { return c.Start() }

// execute runs args to its end, for at most limit (scaled). A non-zero status is no
// error; an error means that it did not start or did not end.
func execute(start starter, args []string, stdin string, limit time.Duration) (Output, error) {
	ctx, cancel := context.WithTimeout(context.Background(), Scale(limit))
	defer cancel()
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	var out, errs bytes.Buffer
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(stdin), &out, &errs
	// A child that kept the pipes must not keep us.
	c.WaitDelay = time.Second
	err := start(c)
	if err == nil {
		err = c.Wait()
	}
	o := Output{Stdout: out.String(), Stderr: errs.String(), Status: status(c)}
	if ctx.Err() != nil {
		return o, fmt.Errorf("%s: no end after %v\n%s%s", strings.Join(args, " "), Scale(limit), lastOf(o.Stdout), o.Stderr)
	}
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) && !errors.Is(err, exec.ErrWaitDelay) {
		return o, fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return o, nil
}

// lastOf returns the end of an output, which shows how far a command has come.
func lastOf(output string) string { return output[max(len(output)-2000, 0):] }

// status reads the exit status as a shell shows it.
func status(c *exec.Cmd) int {
	if c.ProcessState == nil {
		return -1
	}
	if ws, ok := c.ProcessState.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return 128 + int(ws.Signal())
	}
	return c.ProcessState.ExitCode()
}

// try runs a command of the lab itself in the root namespaces.
func try(args ...string) error {
	o, err := execute(here, args, "", commandLimit)
	if err == nil && o.Status != 0 {
		err = fmt.Errorf("%s: exit status %d: %s", strings.Join(args, " "), o.Status, strings.TrimSpace(o.Stderr))
	}
	return err
}

// Here runs a command outside of all nodes, also without a lab; a non-zero status is an
// error.
func Here(args ...string) error { return try(args...) }

// TryRoot runs a command outside of all nodes; a non-zero status is an error.
func (l *Lab) TryRoot(args ...string) error { return try(args...) }

// must is like try, but ends the test on an error.
func (l *Lab) must(args ...string) {
	l.t.Helper()
	if err := try(args...); err != nil {
		l.t.Fatalf("lab: %v", err)
	}
}
