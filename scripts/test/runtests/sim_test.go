package main

import (
	"slices"
	"strings"
	"testing"
)

const livesDigest = "fc82107ded6457e0"

func TestReadLives(t *testing.T) {
	var got outcome
	got.readLives("sim", livesDigest, strings.NewReader(`seed 17 FAILED: node 0: bits are left
again: go run ./scripts/sim -full -seed 17
never hit: uuid rule 41
300 seeds, 1 failed, 41s; 623411 requests, 52h0m0s simulated, digest `+livesDigest+`
`))
	want := []string{"sim seed 17", "sim never hit uuid rule 41"}
	if got.passed != 299 || got.failed != 2 || !slices.Equal(got.failures, want) {
		t.Errorf("%d passed, %d failed, %q; want 299, 2, %q", got.passed, got.failed, got.failures, want)
	}
}

// A digest that differs from the committed one is a failure too.
func TestOtherLives(t *testing.T) {
	var got outcome
	got.readLives("sim", livesDigest, strings.NewReader("300 seeds, 0 failed, 41s; 623411 requests, 52h0m0s simulated, digest 0123\n"))
	if got.passed != 300 || got.failed != 1 || !strings.Contains(got.failures[0], "digest 0123") {
		t.Errorf("%d passed, %d failed, %q", got.passed, got.failed, got.failures)
	}
}

func TestKnownFailures(t *testing.T) {
	knownFailures["listed"] = map[uint64]knownFailure{3: {"it hangs", "our fault"}}
	defer delete(knownFailures, "listed")
	const hangs = "seed 3 FAILED: it hangs\nnode 0: Secondary\nagain: go run ./scripts/sim -seed 3\n"
	const end = "40 seeds, 1 failed, 2s; 9 requests, 1h simulated, digest 01\n"
	for _, c := range []struct {
		name, output, failure string
		endsWithKnown         bool
	}{
		{"it fails as listed", hangs + end, "", true},
		{"another one fails too", hangs + "seed 4 FAILED: it hangs\n" + end, "listed seed 4", true},
		{"it fails in another way", "seed 3 FAILED: a write is lost\n" + end, "listed seed 3", true},
		{"it passes", end, "listed seed 3 passes", false},
		{"the series breaks off", hangs, "", false},
	} {
		var got outcome
		ends := got.readLives("listed", "01", strings.NewReader(c.output))
		failures := strings.Join(got.failures, "\n")
		if ends != c.endsWithKnown || got.failed != min(len(c.failure), 1) || !strings.HasPrefix(failures, c.failure) {
			t.Errorf("%s: %v, %q; want %v, %q", c.name, ends, failures, c.endsWithKnown, c.failure)
		}
	}
}
