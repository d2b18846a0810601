// Command shake runs tests while goroutines are held up at random, as a busy machine does once
// in a long while. What depends on who comes first fails within minutes then.
//
//	go run ./scripts/shake -count 3 ./control/node ./scripts/native/...
//
// Its arguments are those of "go test". The standard library is built with an overlay, also for
// the programs that tests build. Each process draws for itself, so a run can't be repeated.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/urbd/urbd/scripts/gotool"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "shake:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	dir, err := os.MkdirTemp("", "urbd-shake-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	c, err := shaken(ctx, dir, append([]string{"test", "-count=1", "-vet=off", "-timeout=0"}, args...)...)
	if err != nil {
		return err
	}
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	return c.Run()
}

var errCachedGo = errors.New("this Go lies in the module cache, which takes no overlay: install that version, and put it into PATH")

// shaken is the go command with the overlay, which it puts into dir.
func shaken(ctx context.Context, dir string, args ...string) (*exec.Cmd, error) {
	env, err := gotool.Run(ctx, "env", "GOROOT", "GOMODCACHE")
	if err != nil {
		return nil, err
	}
	root, cache, _ := strings.Cut(strings.TrimSpace(env), "\n")
	if strings.HasPrefix(root, cache+"/") {
		return nil, errCachedGo
	}
	overlay, err := writeOverlay(root, dir)
	if err != nil {
		return nil, err
	}
	c := exec.CommandContext(ctx, "go", args...)
	c.Env = append(os.Environ(), "CGO_ENABLED=0", fmt.Sprintf("GOFLAGS=%s '-overlay=%s'", os.Getenv("GOFLAGS"), overlay))
	return c, nil
}
