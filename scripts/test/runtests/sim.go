package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
)

// A digest is the sum of everything that happens in a series of fixed lives. A change that is to keep behaviour keeps
// all of them. One that corrects a defect, or makes lives different, puts the new sums here and names the reason in its
// message; urbd-sim -digests tells which lives differ.
const (
	livesDigest   = "51033f220c6f374e"
	lives9Digest  = "e19b6d40c81d58c5"
	clusterDigest = "1f43ba8d21952292"
	aimedDigest   = "a8c7f796df16b358"
	v08Digest     = "12cfbd780c109304"
	sickDigest    = "cf56da0b974458b4"
	rotDigest     = "59da1c2532b325db"
	kernelsDigest = "89f0a934d38f6c14"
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
	{"sim of clusters of kernels", "-cluster -kernels -nodes 2-4 -from 29 -seeds 19", kernelsDigest},
}

// simulate lives full lives, a seed as a test. They have to come across everything that
// full lives claim to test.
func simulate(t *tally) error {
	var errs []error
	for _, s := range series {
		c := command("nice", strings.Fields("-n 19 go run ./cmd/urbd-sim -k -from 1 "+s.flags)...)
		errs = append(errs, t.count(s.stage, c, func(stage string, r io.Reader) { t.readLives(stage, s.digest, r) }))
	}
	return errors.Join(append(errs, sweep(t))...)
}

// sweepCases is the share of the sweep's single faults that takes two to three minutes of one core. It is
// a number and not a time, so that a busy machine checks no less. "make sweep FAULTS=1" plays them all.
const sweepCases = "10000"

func sweep(t *tally) error {
	return t.goTest("sweep", lowPriority("go", "test", "-json", "-vet=off", "-count=1", "-timeout", hungLowPriority,
		"-run", "^TestSweep$", "./replication/sim", "-sweep.cases", sweepCases))
}

// readLives counts what urbd-sim says: "seed N FAILED: ...", "never hit: ...", and in
// the end "N seeds, N failed, ..., digest X".
func (t *tally) readLives(stage, want string, r io.Reader) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		fmt.Println(line)
		var seed uint64
		var lived, failed int
		if n, _ := fmt.Sscanf(line, "seed %d FAILED:", &seed); n == 1 {
			t.failed++
			t.failures = append(t.failures, fmt.Sprintf("%s seed %d", stage, seed))
		} else if what, ok := strings.CutPrefix(line, "never hit: "); ok {
			t.failed++
			t.failures = append(t.failures, stage+" never hit "+what)
		} else if n, _ := fmt.Sscanf(line, "%d seeds, %d failed,", &lived, &failed); n == 2 {
			t.passed += lived - failed
			if _, digest, _ := strings.Cut(line, "digest "); digest != want {
				t.failed++
				t.failures = append(t.failures, fmt.Sprintf("%s: digest %s, want %s: see scripts/test/runtests/sim.go", stage, digest, want))
			}
		}
	}
}
