// Command notices prints the licences of the code that is linked into the installed programs, so that they can be
// shipped together. Its arguments are the programs' packages, in the module of the working directory. Without arguments
// it takes urbd's own programs.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "notices:", err)
		os.Exit(1)
	}
}

func run(programs []string) error {
	if len(programs) == 0 {
		programs = []string{"./cmd/urbd", "./cmd/urbd-exporter", "./cmd/urbdadm", "./cmd/urbdsetup", "./cmd/urbdmeta"}
	}
	root, err := output("env", "GOROOT")
	if err != nil {
		return err
	}
	if err := notice("Go's standard library", strings.TrimSpace(root)); err != nil {
		return err
	}
	const format = "{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}\t{{.Dir}}{{end}}{{end}}"
	list, err := output(append([]string{"list", "-deps", "-f", format}, programs...)...)
	if err != nil {
		return err
	}
	modules := strings.Split(strings.TrimSpace(list), "\n")
	slices.Sort(modules)
	for _, m := range slices.Compact(modules) {
		if name, dir, ok := strings.Cut(m, "\t"); ok {
			if err := notice(name, dir); err != nil {
				return err
			}
		}
	}
	return nil
}

func output(args ...string) (string, error) {
	cmd := exec.Command("go", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w", args[0], err)
	}
	return string(out), nil
}

// notice prints the licence in dir, and the other notices that have to be redistributed.
func notice(name, dir string) error {
	var files []string
	for _, pattern := range []string{"LICEN[CS]E*", "licen[cs]e", "COPYING*", "NOTICE*", "PATENTS"} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			return err
		}
		files = append(files, found...)
	}
	if len(files) == 0 {
		return errors.New(name + " has no licence")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		fmt.Printf("==== %s: %s\n\n%s\n", name, filepath.Base(file), text)
	}
	return nil
}
