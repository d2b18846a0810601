package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/replication/sim"
	"github.com/urbd/urbd/replication/sim/sumcrash"
	"github.com/urbd/urbd/scripts/sim/defects"
)

// plant plants a defect into the cores of this process. Only what make long JOB=sim-mutants
// builds has any.
var plant func(name string)

var (
	hunting = flag.Bool("mutants", false, "plant each defect and look for it: at most -seeds runs each (make long JOB=sim-mutants)")
	misses  = flag.Int("misses", 1, "how many of the defects may stay hidden")
	mutant  = flag.String("mutant", "", "plant this `defect` (with -mutants: look for those whose names contain it)")
)

func init() {
	modes = append(modes, mode{func() bool { return plantOne() && *hunting }, hunt})
}

// plantOne plants a defect for a run like any other.
func plantOne() bool {
	if plant == nil && (*hunting || *mutant != "") {
		fmt.Fprintln(os.Stderr, "sim: this build has no defects to plant; use make long JOB=sim-mutants or go run ./scripts/sim/mutants")
		os.Exit(2)
	}
	if *mutant != "" && !*hunting {
		if !slices.ContainsFunc(defects.All, func(d defects.Defect) bool { return d.Name == *mutant }) {
			fmt.Fprintf(os.Stderr, "sim: no defect %q\n", *mutant)
			os.Exit(2)
		}
		plant(*mutant)
	}
	return true
}

// sound remembers which seeds pass without a defect: only those can show one.
var sound = map[string]bool{}

// hunt looks for each defect and prints where it was found.
func hunt() int {
	start := time.Now()
	total, hidden := 0, 0
	fmt.Printf("%-26s %8s %8s  %s\n", "defect", "seed", "time", "what it breaks")
	for _, d := range defects.All {
		if !strings.Contains(d.Name, *mutant) {
			continue
		}
		if d.Lacks != "" {
			fmt.Printf("%-26s %8s %8s  %s\n%-26s          needs %s\n", d.Name, "-", "-", d.What, "", d.Lacks)
			continue
		}
		total++
		began := time.Now()
		where, fail := search(d.Name)
		took := time.Since(began).Round(10 * time.Millisecond)
		if fail == nil {
			hidden++
			fmt.Printf("%-26s %8s %8v  %s\n", d.Name, "HIDDEN", took, d.What)
			continue
		}
		fmt.Printf("%-26s %8s %8v  %s\n%-26s          %.130s\n", d.Name, where, took, d.What, "", firstLine(fail.What))
	}
	fmt.Printf("%d of %d defects found, at most %d seeds each, %v\n", total-hidden, total, *seeds, time.Since(start).Round(time.Second))
	if hidden > *misses {
		return 1
	}
	return 0
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}

// search looks for a defect in short runs, then in full ones and in what power cuts leave behind: for
// a tenth of the seeds, each of which takes as long as several.
func search(defect string) (where string, fail *sim.Failure) {
	if strings.HasPrefix(defect, "sums-") {
		seed, fail := find(defect, *seeds, checksumCrashes)
		return fmt.Sprint(seed), fail
	}
	if strings.HasPrefix(defect, "cluster-wide-") {
		seed, fail := find(defect, *seeds, wideClusters)
		return fmt.Sprintf("wide %d", seed), fail
	}
	if strings.HasPrefix(defect, "cluster-") {
		seed, fail := find(defect, *seeds, clusters)
		return fmt.Sprint(seed), fail
	}
	if strings.HasPrefix(defect, "urbd-") {
		seed, fail := find(defect, *seeds, urbdPairs)
		return fmt.Sprint(seed), fail
	}
	if seed, fail := find(defect, *seeds, simulate); fail != nil {
		return fmt.Sprint(seed), fail
	}
	if seed, fail := find(defect, *seeds/10, fullRuns); fail != nil {
		return fmt.Sprintf("full %d", seed), fail
	}
	if seed, fail := find(defect, *seeds/10, powerCuts); fail != nil {
		return fmt.Sprintf("image %d", seed), fail
	}
	return "", nil
}

// runKind runs one seed.
type runKind struct {
	what    string
	runSeed func(seed uint64) *sim.Failure
}

var (
	simulate = runKind{"run", func(seed uint64) *sim.Failure {
		_, fail := sim.Simulate(seed, *chapters, nil)
		return fail
	}}
	urbdPairs = runKind{"urbd", func(seed uint64) *sim.Failure {
		return sim.RunPair(sim.Options{Seed: seed, Chapters: *chapters, Level: 124}).Fail
	}}
	fullRuns     = runKind{"full", func(seed uint64) *sim.Failure { return sim.RunPair(sim.Options{Seed: seed}).Fail }}
	clusters     = runKind{"cluster", func(seed uint64) *sim.Failure { return sim.RunCluster(sim.Options{Seed: seed}).Fail }}
	wideClusters = runKind{"wide", func(seed uint64) *sim.Failure { return sim.RunCluster(sim.Options{Seed: seed, Wide: true}).Fail }}
	powerCuts    = runKind{"images", func(seed uint64) *sim.Failure {
		_, fail := sim.CrashImages(seed, 300, nil)
		return fail
	}}
	checksumCrashes = runKind{"checksums", func(seed uint64) *sim.Failure {
		if found := sumcrash.Live(seed, nil).Failure; found != "" {
			return &sim.Failure{What: found}
		}
		return nil
	}}
)

// find returns the first seed that fails with the defect and passes without.
func find(defect string, budget uint64, l runKind) (uint64, *sim.Failure) {
	batch := uint64(*jobs) * 4
	for at, end := *from, *from+budget; at < end; at += batch {
		n := min(batch, end-at)
		for i, fail := range l.all(defect, at, n) {
			if seed := at + uint64(i); fail != nil && l.isSound(seed) {
				return seed, fail
			}
		}
	}
	return 0, nil
}

// isSound tells whether a seed passes without a defect.
func (l runKind) isSound(seed uint64) bool {
	key := fmt.Sprint(l.what, seed)
	ok, known := sound[key]
	if !known {
		ok = l.all("", seed, 1)[0] == nil
		sound[key] = ok
	}
	return ok
}

// all runs n seeds with a defect, and returns their failures.
func (l runKind) all(defect string, at, n uint64) []*sim.Failure {
	plant(defect)
	found := make([]*sim.Failure, n)
	room := make(chan struct{}, *jobs)
	var wg sync.WaitGroup
	for i := range n {
		wg.Add(1)
		room <- struct{}{}
		go func() {
			defer wg.Done()
			found[i] = l.runSeed(at + i)
			<-room
		}()
	}
	wg.Wait()
	return found
}
