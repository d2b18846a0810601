package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// A series is a set of simulations with fixed seeds from 1 on, so that whether a change passes does not depend on
// chance. "make sim" runs other seeds. "make test" runs the short sample, and "make test-all" both samples.
type series struct {
	stage, flags string
	short, full  sample
	hasClaims    bool // The full sample has to come across everything that the simulator claims to test.
}

// A sample is the first seeds of a series. Its digest is a hash of everything that happens in their runs. A change that
// preserves behaviour keeps all digests. One that corrects a defect, or changes the simulations, puts the new digests
// here and gives the reason in its commit message. The flag -digests shows which seeds differ.
type sample struct {
	seeds  int
	digest string
}

var allSeries = []series{
	{"sim", "-full", sample{37, "0cfaa4eaa8c75ff9"}, sample{300, "4c314cd7eeed9003"}, true},
	{"sim at level 124", "-full -level 124", sample{18, "70cd425bfd3c0c72"}, sample{150, "e67a8a5e9b9923a7"}, true},
	{"sim of clusters", "-cluster", sample{37, "8528f0755268b17b"}, sample{300, "2b27e18687d9191a"}, false},
	{"sim of aimed clusters", "-cluster -aimed -nodes 2-4", sample{7, "f84c7566f5a271c9"}, sample{60, "b3d18fedb39130df"}, false},
	{"sim of clusters with v08", "-cluster -v08 -nodes 2-4", sample{7, "155b67ebc93a0191"}, sample{60, "69a9eea6082a5cb4"}, false},
	{"sim of sick clusters", "-cluster -sick -nodes 3-5", sample{12, "c2d91b84557aaec8"}, sample{100, "b708b5f8d2e126e9"}, false},
	{"sim of clusters with corruption", "-cluster -corruption -nodes 2-4", sample{10, "a5b2f516c1aec9a7"}, sample{80, "96c598f79eead4c5"}, false},
	{"sim of clusters with checksums", "-cluster -checksums -nodes 2-4", sample{3, "233d79f2e65fd734"}, sample{30, "70f4a49a675c8a3c"}, false},
	{"sim of pairs with checksums", "-full -level 124 -checksums", sample{3, "183b4ae138d9f8ed"}, sample{10, "345efbb6d1039556"}, false},
	{"sim of clusters of kernels", "-cluster -kernels", sample{5, "f22ea5b1aba52755"}, sample{40, "59cbaf5228ac0732"}, false},
	{"sim without options", "-defaults", sample{12, "17e6a7487e86ef54"}, sample{100, "89b8c500f00ec8f4"}, false},
}

// A knownFailure is a run that fails with the message in says, and whose cause is understood.
type knownFailure struct{ says, reason string }

// knownFailures lists such runs by stage and seed. A listed run that passes, or fails with another message, fails the
// stage. None may be listed for a lost write, two writers, or disks that differ without a dirty bit.
var knownFailures = map[string]map[uint64]knownFailure{}

// simulate runs the samples of this run's tier, a seed as a test, and the sweep.
func simulate(t *outcome) error {
	var errs []error
	for _, s := range allSeries {
		errs = append(errs, t.simulateSample("short "+s.stage, s.flags, s.short))
		switch {
		case isAll && s.hasClaims:
			errs = append(errs, t.simulateSample(s.stage, s.flags+" -claims", s.full))
		case isAll:
			errs = append(errs, t.simulateSample(s.stage, s.flags, s.full))
		}
	}
	return errors.Join(append(errs, sweep(t))...)
}

func (t *outcome) simulateSample(stage, flags string, s sample) error {
	c := command("nice", strings.Fields(fmt.Sprintf("-n 19 go run ./scripts/sim -k -from 1 -seeds %d %s", s.seeds, flags))...)
	endsWithKnown := false
	err := t.count(stage, c, func(stage string, r io.Reader) { endsWithKnown = t.readLives(stage, s.digest, r) })
	if endsWithKnown { // A known failure makes the simulator exit with 1 too.
		return nil
	}
	return err
}

// The sweep is a test that takes a flag, so the stage sim runs it, and not the stage of its package.
const (
	sweepPackage = "replication/sim"
	sweepTest    = "TestSweep"
)

// sweepCases is the share of the sweep's single faults that is played. It is a number and not a time, so that a busy
// machine checks no less. "make long JOB=sweep FAULTS=1" plays them all.
func sweepCases() string {
	if isAll {
		return "4000"
	}
	return "300"
}

func sweep(t *outcome) error {
	return t.goTest("sweep", lowPriority("go", "test", "-json", "-vet=off", "-count=1", "-timeout", hungLowPriority,
		"-run", pattern(sweepTest, ""), "./"+sweepPackage, "-sweep.cases", sweepCases()))
}

// readLives counts what the simulator says: "seed N FAILED: ...", "never hit: ...", and in
// the end "N seeds, N failed, ..., digest X". It reports whether the series came to its end and had known failures.
func (t *outcome) readLives(stage, want string, r io.Reader) (endsWithKnown bool) {
	fail := func(format string, args ...any) {
		t.failed++
		t.failures = append(t.failures, stage+fmt.Sprintf(format, args...))
	}
	unseen := maps.Clone(knownFailures[stage])
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	isDump := false // The lines are the dump of a known failure.
	for lines.Scan() {
		line := lines.Text()
		if isDump = isDump && !strings.HasPrefix(line, "again: "); isDump {
			continue
		}
		fmt.Println(line)
		var seed uint64
		var lived, failed int
		if n, _ := fmt.Sscanf(line, "seed %d FAILED:", &seed); n == 1 {
			known, isListed := unseen[seed]
			delete(unseen, seed)
			if isDump = isListed && strings.HasSuffix(line, "FAILED: "+known.says); isDump {
				fmt.Println("known: " + known.reason)
			} else {
				fail(" seed %d", seed)
			}
		} else if what, ok := strings.CutPrefix(line, "never hit: "); ok {
			fail(" never hit %s", what)
		} else if n, _ := fmt.Sscanf(line, "%d seeds, %d failed,", &lived, &failed); n == 2 {
			t.passed += lived - failed
			endsWithKnown = len(unseen) < len(knownFailures[stage])
			if _, digest, _ := strings.Cut(line, "digest "); digest != want {
				fail(": digest %s, want %s: see scripts/test/runtests/sim.go", digest, want)
			}
			for _, seed := range slices.Sorted(maps.Keys(unseen)) {
				fail(" seed %d passes: take it off knownFailures in scripts/test/runtests/sim.go", seed)
			}
		}
	}
	return endsWithKnown
}
