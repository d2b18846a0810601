package main

import (
	"errors"
	"fmt"
	"go/build/constraint"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A goModule is a module of the tree. "./..." reaches neither into another module nor behind a build tag, so vet and lint
// look for both.
type goModule struct {
	dir    string              // relative to the top of the tree
	tagged map[string][]string // by build tag, the folders of the packages that have files behind it
}

// eachModule calls check for each module at or below the working directory.
func eachModule(check func(goModule) error) error {
	var errs []error
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (name == "out" || d.Name() == "testdata" || name != "." && strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case d.Name() == "go.mod":
			m, err := loadModule(path.Dir(name))
			if err == nil {
				err = check(m)
			}
			errs = append(errs, err)
		}
		return nil
	})
	return errors.Join(append(errs, err)...)
}

func loadModule(dir string) (goModule, error) {
	m := goModule{dir: dir, tagged: map[string][]string{}}
	// What vet and lint say is a finding, so they must not have to fetch what the module or its tests need.
	if out, err := m.in(command("go", "mod", "download")).CombinedOutput(); err != nil {
		return m, fmt.Errorf("fetch the modules for %s: %w\n%s", dir, err, out)
	}
	c := m.in(command("go", "list", "-f", `{{range .IgnoredGoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}`, "./..."))
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return m, fmt.Errorf("list the packages in %s: %w", dir, err)
	}
	for file := range strings.Lines(string(out)) {
		file = strings.TrimSuffix(file, "\n")
		tag, err := buildTag(file)
		if err != nil {
			return m, err
		}
		if pkg := filepath.Dir(file); !slices.Contains(m.tagged[tag], pkg) {
			m.tagged[tag] = append(m.tagged[tag], pkg)
		}
	}
	return m, nil
}

// buildTag returns the tag with which a file that the go command leaves out is built.
func buildTag(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) {
		if !constraint.IsGoBuild(line) {
			continue
		}
		expr, _ := constraint.Parse(line)
		if one, ok := expr.(*constraint.TagExpr); ok {
			return one.Tag, nil
		}
	}
	return "", fmt.Errorf("vet and lint cannot reach %s: give it a //go:build line with a single tag", file)
}

func (m goModule) tags() []string { return slices.Sorted(maps.Keys(m.tagged)) }

// passes are the arguments with which vet or staticcheck see each file of the module.
func (m goModule) passes() [][]string {
	all := [][]string{{"./..."}}
	for _, tag := range m.tags() {
		all = append(all, append([]string{"-tags", tag}, m.tagged[tag]...))
	}
	return all
}

// in has c run in the module's folder.
func (m goModule) in(c *exec.Cmd) *exec.Cmd {
	c.Dir = m.dir
	return c
}
