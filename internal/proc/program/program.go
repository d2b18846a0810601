// Package program runs another program whose output matters only if it fails.
package program

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
	"unicode"
)

// A Failure is a program that could not be started, or has not ended well.
type Failure struct {
	Line   string // The name of the program and its arguments.
	Output string
	Err    error
}

// Error has the output in one line, which suits a log and a status.
func (f *Failure) Error() string {
	return fmt.Sprintf("'%s' has failed (%v): %s", f.Line, f.Err, OneLine(f.Output))
}

func (f *Failure) Unwrap() error { return f.Err }

// Run runs a program to its end. Each error is a *Failure.
func Run(ctx context.Context, name string, args ...string) error {
	c := exec.CommandContext(ctx, name, args...)
	c.WaitDelay = time.Second // A child of the program may outlive it, and keep its output open. That is no failure.
	if out, err := c.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return &Failure{filepath.Base(name) + " " + strings.Join(args, " "), string(out), err}
	}
	return nil
}

// OneLine makes the output of a program short, and harmless for a terminal.
func OneLine(text string) string {
	const longest = 500
	words := strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	line := []rune(strings.Join(words, " "))
	return strings.TrimRight(string(line[:min(len(line), longest)]), ".")
}
