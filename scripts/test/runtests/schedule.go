package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/scripts/lab/vm"
)

// run is the stages that one command has started.
type run struct {
	begin time.Time

	mu    sync.Mutex
	total outcome
	times []string // a line for each stage that has ended
}

func newRun() *run { return &run{begin: time.Now()} }

// everything runs all stages. Stages that wait for real time run in two lanes, as many as the
// smallest machine has cores, so that their time limits hold. Stages that only compute run
// beside them from the start, at the lowest priority, and leave no core idle.
//
//	build | daemons, unit-waiting, race | guest ..............
//	      |                             | interop | guest-newer | guest
//	      | vet, lint, sim, unit-pure ..........................
//
// Guests have time limits, so they do not begin before the tests on this machine have ended, which
// start many processes at once. Only "make test-all" has race and guest-newer.
func (r *run) everything() {
	r.stage("build")
	free, freed, err := os.Pipe() // a line for each core that the stage guest may take
	if err != nil {
		r.total.fail("guest", err.Error())
		return
	}
	defer free.Close()
	var all sync.WaitGroup
	all.Go(func() { r.inTurn("vet", "lint") })
	all.Go(func() { r.together("sim", "unit-pure") })
	all.Go(func() { r.count("guest", func(t *outcome) error { return guest(t, free) }) })
	r.inTurn("daemons", "unit-waiting")
	if isAll {
		r.stage("race")
	}
	_, _ = io.WriteString(freed, strings.Repeat("\n", vm.AtOnce()-1))
	r.count("interop", func(t *outcome) error { return interop(t, "-guests", fmt.Sprint(max(1, vm.AtOnce()-1))) })
	if isAll {
		r.stage("guest-newer")
	}
	_ = freed.Close() // all cores are free
	all.Wait()
}

// named runs a stage, or the stages that a name stands for.
func (r *run) named(name string) {
	switch {
	case name == "unit":
		r.together("unit-waiting", "unit-pure")
		if isAll {
			r.stage("race")
		}
	case stages[name] == nil:
		r.total.fail(name, "no such stage; the stages are "+strings.Join(slices.Sorted(maps.Keys(stages)), ", ")+" and unit")
	default:
		r.stage(name)
	}
}

// retry gives the tests that have missed a deadline their second run, when all stages have ended.
func (r *run) retry() {
	if len(r.total.late) == 0 {
		return
	}
	r.count("retry", func(t *outcome) error {
		t.retry(r.total.late)
		return nil
	})
}

func (r *run) inTurn(names ...string) {
	for _, name := range names {
		r.stage(name)
	}
}

func (r *run) together(names ...string) {
	var all sync.WaitGroup
	for _, name := range names {
		all.Go(func() { r.stage(name) })
	}
	all.Wait()
}

func (r *run) stage(name string) { r.count(name, stages[name]) }

// count runs a stage and adds it to the total. An error of its own counts if no test failed.
func (r *run) count(name string, stage func(*outcome) error) {
	fmt.Printf("== %s\n", name)
	var t outcome
	start := time.Now()
	if err := stage(&t); err != nil && t.failed == 0 {
		t.fail(name, err.Error())
	}
	took := time.Since(start)
	fmt.Printf("== %s took %v, and %v of CPU\n", name, took.Round(time.Second), t.cpu.Round(time.Second))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total.add(&t)
	r.times = append(r.times, timesLine(name, start.Sub(r.begin), took, t.cpu))
}

const timesFormat = "%-13s %8v %8v %8v\n"

func timesLine(name string, began, took, cpu time.Duration) string {
	return fmt.Sprintf(timesFormat, name, began.Round(time.Second), took.Round(time.Second), cpu.Round(time.Second))
}

// printTimes shows where the time went. A run whose CPU time is close to its wall time on all
// cores can't be made faster by another schedule.
func (r *run) printTimes() {
	fmt.Printf("\n"+timesFormat+"%s%s", "stage", "began", "wall", "CPU", strings.Join(r.times, ""), timesLine("all", 0, time.Since(r.begin), r.total.cpu))
}
