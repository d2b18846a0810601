package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab/vm"
)

// program is the test binary of one package.
type program struct {
	pkg  string // import path
	dir  string // folder of its sources, where tests expect to run
	path string // the binary
}

// job is tests of one program.
type job struct {
	program
	tests []string
}

// group is what shares a guest.
type group struct {
	name string
	jobs []job
}

// variants are other builds of the daemon: another version, to upgrade to, and one
// whose engine dies of a request that a test chose.
var variants = map[string][]string{
	"urbd-next":     {"-ldflags", "-X main.version=next"},
	"urbd-poisoned": {"-tags", "poison"},
}

// build compiles the test binaries into bin: static, so that they run anywhere.
// Beside them go the programs of the tree, for scenarios to start.
func build(ctx context.Context, bin string) ([]program, error) {
	patterns := append([]string{scenarios}, kernelPackages...)
	text, err := gotool.Run(ctx, append([]string{"list", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"}, patterns...)...)
	if err != nil {
		return nil, err
	}
	var all []program
	for line := range strings.Lines(text) {
		pkg, dir, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok {
			continue
		}
		p := program{pkg: pkg, dir: dir, path: filepath.Join(bin, strings.ReplaceAll(pkg, "/", "_")+".test")}
		if _, err := gotool.Run(ctx, "test", "-c", "-vet=off", "-o", p.path, pkg); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	if mains, _ := filepath.Glob("cmd/*/*.go"); len(mains) > 0 {
		// Tests that need none of them run even if one does not build; the others
		// fail for want of it.
		err := gotool.Build(ctx, bin, "./cmd/...")
		for name, how := range variants {
			if err == nil {
				_, err = gotool.Run(ctx, slices.Concat([]string{"build", "-trimpath", "-o", filepath.Join(bin, name)}, how, []string{"./cmd/urbd"})...)
			}
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
	}
	return all, nil
}

// plan sorts the tests that match, and don't match skip, into groups, the scenarios' by name, the packages'
// into one. Those that take long come first.
func plan(programs []program, match, skip string) ([]group, error) {
	re, err := regexp.Compile(match)
	if err != nil {
		return nil, fmt.Errorf("guesttest: -run: %w", err)
	}
	not, err := regexp.Compile(skip)
	if err != nil {
		return nil, fmt.Errorf("guesttest: -skip: %w", err)
	}
	byName := map[string]*group{}
	for _, p := range programs {
		tests, err := list(p)
		if err != nil {
			return nil, err
		}
		for _, test := range tests {
			if re.MatchString(test) && needsGuest(p, test) && (skip == "" || !not.MatchString(test)) {
				add(byName, groupOf(p, test), p, test)
			}
		}
	}
	var groups []group
	for _, g := range byName {
		groups = append(groups, *g)
	}
	slices.SortFunc(groups, func(a, b group) int {
		return cmp.Or(cmp.Compare(count(b.jobs), count(a.jobs)), strings.Compare(a.name, b.name))
	})
	groups = share(groups)
	slices.SortStableFunc(groups, func(a, b group) int { return cmp.Compare(b.weight(), a.weight()) })
	return groups, nil
}

// needsGuest is false for tests that ask nothing of a guest's kernel, and run on the host with
// their package: of plain TCP, of other programs as NBD clients, and of many handshakes.
func needsGuest(p program, test string) bool {
	switch {
	case strings.HasSuffix(p.pkg, "/transport/tcp"):
		return strings.HasPrefix(test, "TestKernel")
	case strings.HasSuffix(p.pkg, "/ublk/nbd"):
		return test != "TestTools" && test != "TestManyConnects"
	}
	return true
}

// testsPerGuest is how many tests are worth a guest: to boot it takes half as long as one.
const testsPerGuest = 7

// share puts small groups together, but for those that have machines of another kind.
func share(groups []group) (shared []group) {
	open := -1 // the last of shared that has room
	for _, g := range groups {
		switch {
		case g.name == powerGroup || g.name == rebootGroup || g.name == smp:
			shared = append(shared, g)
		case open >= 0 && count(shared[open].jobs) < testsPerGuest:
			shared[open].name += "-" + g.name
			shared[open].jobs = append(shared[open].jobs, g.jobs...)
		default:
			open = len(shared)
			shared = append(shared, g)
		}
	}
	return shared
}

// list asks p for its tests. It runs here, so scenarios are told that they are in a
// guest: -test.list starts none of them.
func list(p program) ([]string, error) {
	c := exec.Command(p.path, "-test.list", ".")
	c.Dir = p.dir
	c.Env = append(os.Environ(), "URBD_GUEST=1")
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("guesttest: list the tests of %s: %w", p.pkg, err)
	}
	var tests []string
	for line := range strings.Lines(string(out)) {
		if name := strings.TrimSpace(line); strings.HasPrefix(name, "Test") {
			tests = append(tests, name)
		}
	}
	return tests, nil
}

// smp is the group of the tests that get two CPUs: those of packages, which have races of
// their own with the kernel, and Limits, which counts how often an idle engine wakes. That
// is more where both nodes share a CPU.
const smp = "SMP"

// groupOf returns Group for TestGroup_What of the scenarios.
func groupOf(p program, test string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(test, "Test"), "_")
	if name == "Limits" || !strings.HasSuffix(p.pkg, strings.TrimPrefix(scenarios, ".")) {
		return smp
	}
	return name
}

func add(groups map[string]*group, name string, p program, test string) {
	g := groups[name]
	if g == nil {
		g = &group{name: name}
		groups[name] = g
	}
	if n := len(g.jobs); n == 0 || g.jobs[n-1].pkg != p.pkg {
		g.jobs = append(g.jobs, job{program: p})
	}
	j := &g.jobs[len(g.jobs)-1]
	j.tests = append(j.tests, test)
}

// long are groups whose tests take as long as so many ordinary ones.
var long = map[string]int{powerGroup: 3, "Death": 3, "Kernel": 2, "Memory": 3, "Panic": 2, rebootGroup: 3, "Service": 5, "Upgrade": 2}

// weight tells how long g takes, against others.
func (g group) weight() (w int) {
	for _, j := range g.jobs {
		for _, t := range j.tests {
			w += max(1, long[groupOf(j.program, t)])
		}
	}
	return w
}

// count returns how many tests jobs hold.
func count(jobs []job) (n int) {
	for _, j := range jobs {
		n += len(j.tests)
	}
	return n
}

func (g group) print() {
	fmt.Println(g.name)
	for _, j := range g.jobs {
		for _, t := range j.tests {
			fmt.Printf("    %s\n", t)
		}
	}
}

// commands is the shell script that runs jobs in a guest, each announced by its
// number, and stops at the first failure. No udevd is there that would load modules.
func commands(jobs []job) string {
	var b strings.Builder
	b.WriteString("modprobe -a loop ublk_drv drbd\n")
	for i, j := range jobs {
		fmt.Fprintf(&b, "echo %s%d\ncd %s && %s -test.v=test2json -test.failfast -test.paniconexit0 -test.run %s || exit\n",
			jobMark, i, vm.Quote(j.dir), vm.Quote(j.path), vm.Quote("^("+strings.Join(j.tests, "|")+")$"))
	}
	return b.String()
}
