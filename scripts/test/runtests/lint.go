package main

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
)

// A tool is installed once per version into the user's cache directory, because go.mod lists only what the programs are
// made of.
type tool struct{ pkg, version string }

var (
	staticcheck = tool{"honnef.co/go/tools/cmd/staticcheck", "v0.8.2"}
	deadcode    = tool{"golang.org/x/tools/cmd/deadcode", "v0.54.0"}
)

func vet(t *outcome) error {
	return eachModule(func(m goModule) error {
		var errs []error
		for _, args := range m.passes() {
			errs = append(errs, t.check("vet", m.in(lowPriority("go", append([]string{"vet"}, args...)...))))
		}
		return errors.Join(errs...)
	})
}

func lint(t *outcome) error {
	bin, err := staticcheck.install()
	if err != nil {
		return err
	}
	err = eachModule(func(m goModule) error {
		var errs []error
		for _, args := range m.passes() {
			errs = append(errs, t.check("staticcheck", m.in(lowPriority(bin, args...))))
		}
		return errors.Join(errs...)
	})
	if !isAll { // deadcode has no cache, and analyses the whole tree four times.
		return err
	}
	return errors.Join(err, t.findDeadCode())
}

// install returns the path of the tool's program.
func (o tool) install() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	name := path.Base(o.pkg)
	dir := filepath.Join(cache, "urbd", name+"-"+o.version)
	bin := filepath.Join(dir, name)
	if _, err := os.Stat(bin); err == nil {
		return bin, nil
	}
	fmt.Printf("lint: installing %s %s into %s\n", name, o.version, dir)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	staging, err := os.MkdirTemp(dir, "") // Another stage may want the tool meanwhile, and must not find half of it.
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(staging)
	c := command("go", "install", o.pkg+"@"+o.version)
	c.Env = append(c.Env, "GOBIN="+staging)
	if out, err := c.CombinedOutput(); err != nil {
		return "", fmt.Errorf("install %s: %w\n%s", name, err, out)
	}
	return bin, os.Rename(filepath.Join(staging, name), bin)
}
