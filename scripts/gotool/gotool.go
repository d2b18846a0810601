// Package gotool runs the go command for scripts that build the programs that they test, from this tree or an earlier
// release.
package gotool

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// Run runs go with args in the current directory, without cgo, and returns its output. An error includes its error
// messages.
func Run(ctx context.Context, args ...string) (string, error) {
	c := exec.CommandContext(ctx, "go", args...)
	c.Env = append(os.Environ(), Cgo(os.Getenv("GOFLAGS")))
	var out, errs bytes.Buffer
	c.Stdout, c.Stderr = &out, &errs
	if err := c.Run(); err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, errs.String())
	}
	return out.String(), nil
}

// Cgo is the go command's setting for these GOFLAGS: off, but for the race detector, which is C.
func Cgo(flags string) string {
	if slices.Contains(strings.Fields(flags), "-race") {
		return "CGO_ENABLED=1"
	}
	return "CGO_ENABLED=0"
}
