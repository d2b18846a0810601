// Mutants builds the simulator with all defects in the core and lets it look for
// them. Its flags are those of the simulator.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/urbd/urbd/scripts/sim/defects"
)

func main() {
	code, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		code = 2
	}
	os.Exit(code)
}

func run(args []string) (code int, err error) {
	top, err := os.Getwd()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "urbd-mutants-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	overlay, err := defects.Overlay(top, dir)
	if err != nil {
		return 0, err
	}
	program := filepath.Join(dir, "sim")
	if err := attached("go", "build", "-overlay", overlay, "-o", program, "./scripts/sim").Run(); err != nil {
		return 0, fmt.Errorf("build the simulator: %w", err)
	}
	err = attached(program, args...).Run()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		return exit.ExitCode(), nil
	}
	return 0, err
}

func attached(name string, args ...string) *exec.Cmd {
	c := exec.Command(name, args...)
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	return c
}
