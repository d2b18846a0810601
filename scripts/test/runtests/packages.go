package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

const (
	module = "github.com/urbd/urbd/"

	// native is the package with which tests start real daemons.
	native = module + "scripts/test/native"

	// scenarios is the package whose tests run in guests. On this machine it runs none.
	scenarios = module + "scripts/test/guesttest/scenario"
)

// folders matches the packages in those folders, which are regular expressions.
func folders(all ...string) *regexp.Regexp {
	return regexp.MustCompile("^" + regexp.QuoteMeta(module) + "(" + strings.Join(all, "|") + ")$")
}

// pure are packages whose tests only compute, and have no time limit of their own.
var pure = folders("replication/(actlog|bitmap|internal/.*|md|md/.*|sim|sim/.*|state|unit|uuid)", "transport/wire", "control/genl",
	"scripts/sim/defects", "scripts/check")

// withoutRace are further packages that do not run under the race detector. The core is free of goroutines, which
// scripts/check guards, and most others have no more than one. What the last ones test are programs of their own.
var withoutRace = folders("replication", "cmd/urbdmeta", "cmd/urbdadm/internal/adm", "control/internal/option",
	"internal/(backup/folder|health|notify/alerts|provision/reshape)", "cmd/urbd-csi/.*",
	"scripts/(test/runtests|test/native/.*|dist/packages|test/shake)")

// slow are packages whose tests take long. They begin first, in this order, so that none of them is left to run alone at
// the end.
var slow = []string{"replication/sim", "internal/provision/e2e", "scripts/test/native/cluster", "internal/service/e2e",
	"internal/backup/farcopy/e2e", "internal/scrub/e2e", "internal/health/e2e", "internal/backup/restic/e2e", "scripts/test/native",
	"scripts/test/native/storm", "control/node", "scripts/dist/packages", "cmd/urbdadm/internal/adm", "cmd/urbdmeta",
	"scripts/test/shake", "transport/tcp", "cmd/urbd", "ublk/nbd", "control/netlink"}

// A testPackage is a package of any module that has tests.
type testPackage struct {
	path        string
	module      goModule
	usesDaemons bool // Its tests start real daemons, or need a guest.
	marks       marks
}

// stage returns the one stage that runs the tests of p.
func (p testPackage) stage() string {
	switch {
	case p.usesDaemons:
		return "daemons"
	case pure.MatchString(p.path):
		return "unit-pure"
	case isAll && !withoutRace.MatchString(p.path):
		return "race"
	}
	return "unit-waiting"
}

// selection returns the flags of go test that choose the tests of this run's tier. hasTests is false if it has none.
func (p testPackage) selection() (flags []string, hasTests bool) {
	if !isAll && p.usesDaemons {
		return []string{"-run=" + anyOf(p.marks[shortMark])}, len(p.marks[shortMark]) > 0
	}
	var skipped []string
	if !isAll {
		skipped = slices.Clone(p.marks[longMark])
	}
	if p.path == module+sweepPackage {
		skipped = append(skipped, pattern(sweepTest, "")) // The stage sim runs it.
	}
	if len(skipped) == 0 {
		return nil, true
	}
	return []string{"-skip=" + anyOf(skipped)}, true
}

// testPackages lists the packages of the tree once for all stages.
var testPackages = sync.OnceValues(listPackages)

// listPackages returns the packages that have tests, the slow ones first.
func listPackages() (all []testPackage, err error) {
	err = eachModule(func(m goModule) error {
		some, err := m.testPackages()
		all = append(all, some...)
		return err
	})
	rank := func(p testPackage) uint { return uint(slices.Index(slow, strings.TrimPrefix(p.path, module))) } // -1 comes last
	slices.SortStableFunc(all, func(a, b testPackage) int { return cmp.Compare(rank(a), rank(b)) })
	return all, err
}

func (m goModule) testPackages() (all []testPackage, err error) {
	c := m.in(command("go", "list", "-json=ImportPath,Dir,TestGoFiles,XTestGoFiles,TestImports,XTestImports", "./..."))
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("list the tests in %s: %w", m.dir, err)
	}
	for list := json.NewDecoder(strings.NewReader(string(out))); list.More(); {
		var p struct {
			ImportPath, Dir                                      string
			TestGoFiles, XTestGoFiles, TestImports, XTestImports []string
		}
		if err := list.Decode(&p); err != nil {
			return nil, err
		}
		var files []string
		for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
			files = append(files, filepath.Join(p.Dir, name))
		}
		if len(files) == 0 {
			continue
		}
		marks, err := readMarks(files)
		if err != nil {
			return nil, err
		}
		usesDaemons := p.ImportPath == native || p.ImportPath == scenarios || slices.Contains(slices.Concat(p.TestImports, p.XTestImports), native)
		all = append(all, testPackage{path: p.ImportPath, module: m, usesDaemons: usesDaemons, marks: marks})
	}
	return all, nil
}
