package main

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// findDeadCode fails on a function that no program of any module reaches. For test code it is enough that a test reaches it.
//
// deadcode takes each exported method for live if its type may reach reflection, so it does not find all unused methods.
func (t *outcome) findDeadCode() error {
	bin, err := deadcode.install()
	if err != nil {
		return err
	}
	for _, withTests := range []bool{false, true} {
		var all []reach
		err := eachModule(func(m goModule) error {
			r, err := t.reachOf(m, bin, withTests)
			all = append(all, r)
			return err
		})
		if err != nil {
			t.fail("deadcode", err.Error())
			return err
		}
		name := "deadcode: no program reaches these; delete them, or move them into test code"
		if withTests {
			name = "deadcode: no program and no test reaches these"
		}
		if dead := deadInAll(all, withTests); len(dead) > 0 {
			t.fail(name, strings.Join(dead, ""))
		} else {
			t.passed++
		}
	}
	return nil
}

// function is the path of a package, and a name in it.
type function struct{ pkg, name string }

// reach is what the programs of one module use.
type reach struct {
	isOwn map[string]bool     // It has each package that they import, and says whether that belongs to the module.
	dead  map[function]string // The places of the functions in those packages that they do not reach.
}

func (t *outcome) reachOf(m goModule, bin string, withTests bool) (reach, error) {
	r, args := reach{map[string]bool{}, map[function]string{}}, []string{"./..."}
	if withTests {
		args = []string{"-test", "-tags", strings.Join(m.tags(), ","), "./..."}
	}
	run := func(program string, flags ...string) (string, error) {
		c := m.in(lowPriority(program, append(flags, args...)...))
		c.Stderr = os.Stderr
		out, err := c.Output()
		t.spent(c)
		return string(out), err
	}
	packages, err := run("go", "list", "-deps", "-f", `{{.ImportPath}} {{and .Module .Module.Main}}`)
	if err != nil {
		return r, err
	}
	for line := range strings.Lines(packages) {
		fields := strings.Fields(line)
		r.isOwn[fields[0]] = fields[len(fields)-1] == "true"
	}
	dead, err := run(bin, "-filter=", "-f", `{{range .Funcs}}{{printf "%s\t%s\t%s\n" $.Path .Name .Position}}{{end}}`)
	for line := range strings.Lines(dead) {
		if fields := strings.Split(strings.TrimSpace(line), "\t"); len(fields) == 3 {
			r.dead[function{fields[0], fields[1]}] = path.Join(m.dir, fields[2])
		}
	}
	return r, err
}

// deadInAll returns a line for each function of the modules that none of them reaches.
func deadInAll(all []reach, withTests bool) (lines []string) {
	for _, r := range all {
		for f, place := range r.dead {
			reaches := func(other reach) bool {
				_, imports := other.isOwn[f.pkg]
				return imports && other.dead[f] == ""
			}
			if r.isOwn[f.pkg] && (withTests || !isTestCode(place)) && !slices.ContainsFunc(all, reaches) {
				lines = append(lines, fmt.Sprintf("%s: unreachable func: %s\n", place, f.name))
			}
		}
	}
	slices.Sort(lines)
	return lines
}

// isTestCode tells whether a file that is no test may serve tests alone: it is in a package named ...test, or in scripts.
func isTestCode(file string) bool {
	return strings.HasSuffix(path.Dir(file), "test") || strings.HasPrefix(file, "scripts/")
}
