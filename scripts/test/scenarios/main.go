// Command scenarios lists the scenarios of testdata/scenarios.txt that have no test.
//
// The test of the scenario multi-path is a function TestScenario_multi_path in any package,
// or the row multi-path of testdata/interop. It runs in the top folder of the project.
package main

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
)

const listFile = "testdata/scenarios.txt"

func main() {
	if err := report(os.Stdout, os.DirFS(".")); err != nil {
		fmt.Fprintln(os.Stderr, "scenarios:", err)
		os.Exit(1)
	}
}

type group struct {
	title string
	names []string
}

func report(w io.Writer, tree fs.FS) error {
	groups, err := readGroups(tree)
	if err != nil {
		return err
	}
	tested, err := findTests(tree)
	if err != nil {
		return err
	}
	all, open := 0, 0
	for _, g := range groups {
		var missing []string
		for _, name := range g.names {
			if !tested[identifier(name)] {
				missing = append(missing, "  "+name+"\n")
			}
		}
		fmt.Fprintf(w, "%s: %d of %d without a test\n%s", g.title, len(missing), len(g.names), strings.Join(missing, ""))
		all, open = all+len(g.names), open+len(missing)
	}
	_, err = fmt.Fprintf(w, "%d of %d scenarios have a test\n", all-open, all)
	return err
}

func identifier(name string) string { return strings.ReplaceAll(name, "-", "_") }

func readGroups(tree fs.FS) (groups []group, err error) {
	text, err := fs.ReadFile(tree, listFile)
	if err != nil {
		return nil, fmt.Errorf("%w: run this in the top folder of the project", err)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			groups = append(groups, group{title: strings.Trim(line, "[]")})
		case len(groups) == 0:
			return nil, fmt.Errorf("%s: %s stands before the first [group]", listFile, line)
		default:
			g := &groups[len(groups)-1]
			g.names = append(g.names, line)
		}
	}
	return groups, nil
}

// declarations find the names of tests, by the end of a file's name.
var declarations = map[string]*regexp.Regexp{
	"_test.go": regexp.MustCompile(`(?m)^func TestScenario_(\w+)\(`),
	".rows":    regexp.MustCompile(`(?m)^row (\S+)`),
}

// findTests returns the identifiers of all that may be the test of a scenario.
func findTests(tree fs.FS) (map[string]bool, error) {
	found := map[string]bool{}
	return found, fs.WalkDir(tree, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (path == ".git" || path == "out") {
			return fs.SkipDir
		}
		for suffix, declaration := range declarations {
			if !strings.HasSuffix(path, suffix) {
				continue
			}
			text, err := fs.ReadFile(tree, path)
			if err != nil {
				return err
			}
			for _, m := range declaration.FindAllSubmatch(text, -1) {
				found[identifier(string(m[1]))] = true
			}
		}
		return nil
	})
}
