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

// A digest is the sum of everything that happens in a series of fixed lives. A change that is to keep behaviour keeps
// all of them. One that corrects a defect, or makes lives different, puts the new sums here and names the reason in its
// message; the flag -digests tells which lives differ.
const (
	livesDigest    = "fc82107ded6457e0"
	lives9Digest   = "0a9881370e3c1495"
	clusterDigest  = "2b27e18687d9191a"
	aimedDigest    = "b3d18fedb39130df"
	v08Digest      = "69a9eea6082a5cb4"
	sickDigest     = "b708b5f8d2e126e9"
	rotDigest      = "96c598f79eead4c5"
	kernelsDigest  = "59cbaf5228ac0732"
	sumsDigest     = "70f4a49a675c8a3c"
	pairSumsDigest = "058a53d4f5621b7a"
	defaultsDigest = "fa75f6c2e2720de3"
)

// series are the full lives that are lived, always the same: what judges a change must not hang on
// chance. "make sim" lives others.
var series = []struct{ stage, flags, digest string }{
	{"sim", "-full -claims -seeds 300", livesDigest},
	{"sim at level 124", "-full -claims -level 124 -seeds 150", lives9Digest},
	{"sim of clusters", "-cluster -seeds 300", clusterDigest},
	{"sim of aimed clusters", "-cluster -aimed -nodes 2-4 -seeds 60", aimedDigest},
	{"sim of clusters with v08", "-cluster -v08 -nodes 2-4 -seeds 60", v08Digest},
	{"sim of sick clusters", "-cluster -sick -nodes 3-5 -seeds 100", sickDigest},
	{"sim of rotting clusters", "-cluster -rot -nodes 2-4 -seeds 80", rotDigest},
	{"sim of clusters with checksums", "-cluster -checksums -nodes 2-4 -seeds 30", sumsDigest},
	{"sim of pairs with checksums", "-full -level 124 -checksums -seeds 10", pairSumsDigest},
	{"sim of clusters of kernels", "-cluster -kernels -seeds 40", kernelsDigest},
	{"sim without options", "-defaults -seeds 100", defaultsDigest},
}

// A knownFailure is a life that fails with the message says, and whose cause has been looked into.
type knownFailure struct{ says, reason string }

// knownFailures lists such lives by stage and seed. A listed life that passes, or fails with another message, fails the
// run. None may be listed for a lost write, two writers, or disks that differ without a bit.
var knownFailures = map[string]map[uint64]knownFailure{}

// simulate lives full lives, a seed as a test. They have to come across everything that
// full lives claim to test.
func simulate(t *tally) error {
	var errs []error
	for _, s := range series {
		c := command("nice", strings.Fields("-n 19 go run ./scripts/sim -k -from 1 "+s.flags)...)
		endsWithKnown := false
		err := t.count(s.stage, c, func(stage string, r io.Reader) { endsWithKnown = t.readLives(stage, s.digest, r) })
		if !endsWithKnown { // A known failure makes the simulator exit with 1 too.
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, sweep(t))...)
}

// sweepCases is the share of the sweep's single faults that is played. It is a number and not a time, so that a busy
// machine checks no less. "make long JOB=sweep FAULTS=1" plays them all.
func sweepCases() string {
	if isThorough {
		return "4000"
	}
	return "1000"
}

func sweep(t *tally) error {
	return t.goTest("sweep", lowPriority("go", "test", "-json", "-vet=off", "-count=1", "-timeout", hungLowPriority,
		"-run", "^TestSweep$", "./replication/sim", "-sweep.cases", sweepCases()))
}

// readLives counts what the simulator says: "seed N FAILED: ...", "never hit: ...", and in
// the end "N seeds, N failed, ..., digest X". It reports whether the series came to its end and had known failures.
func (t *tally) readLives(stage, want string, r io.Reader) (endsWithKnown bool) {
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
