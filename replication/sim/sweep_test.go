package sim

import (
	"encoding/json"
	"errors"
	stdflag "flag"
	"fmt"
	"io/fs"
	"maps"
	mathbits "math/bits"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// The sweep enumerates faults, where runs draw them. It plays each short story in each layout once for
// every packet and every fault, and then checks the cluster. This file numbers the cases and runs them.

var (
	sweepFaults = stdflag.Int("sweep.faults", 1, "faults in each case of the sweep: 1 or 2")
	sweepCases  = stdflag.Uint64("sweep.cases", 300, "how many cases of the sweep to play; 0: all")
	sweepTime   = stdflag.Duration("sweep.time", 0, "begin no case of the sweep after this time; 0: no limit")
	sweepSeed   = stdflag.Uint64("sweep.seed", 1, "decides the order of the sweep's cases")
	sweepState  = stdflag.String("sweep.state", "", "file that notes how far the sweep has got, to go on from there")
	sweepOnly   = stdflag.String("sweep.only", "", "sweep only the plots whose \"layout/story\" match this regular expression")
	sweepKinds  = stdflag.String("sweep.kinds", "", "sweep only the faults whose names match this regular expression")
	sweepShow   = stdflag.String("sweep.show", "", "play the one case that a failure has named, with its trace")
)

// plot is a story in a layout.
type plot struct {
	layout *layout
	story  *sweepStory
	faults []fault
	points int // The packets and answers of the story when nothing goes wrong.
}

func (p *plot) String() string { return p.layout.name + "/" + p.story.name }

// strike is a fault that happens right after the packet or answer with the given number.
type strike struct{ at, fault int }

// sweepCase is one play of a plot.
type sweepCase struct {
	*plot
	strikes []strike
}

func (c sweepCase) String() string {
	name := c.plot.String()
	for _, s := range c.strikes {
		name += fmt.Sprintf("/%s@%d", c.faults[s.fault].name, s.at)
	}
	return name
}

// size is the number of a plot's cases with the given number of faults.
func (p *plot) size(faults int) uint64 {
	single := uint64(p.points * len(p.faults))
	if faults == 1 {
		return single
	}
	return single * (single - 1) / 2
}

// caseAt returns the case with the number i. Pairs are numbered (0,1), (0,2), (1,2), (0,3) and so on.
func (p *plot) caseAt(i uint64, faults int) sweepCase {
	one := func(k uint64) strike { return strike{1 + int(k)/len(p.faults), int(k) % len(p.faults)} }
	if faults == 1 {
		return sweepCase{p, []strike{one(i)}}
	}
	second := uint64(1)
	for ; i >= second; second++ {
		i -= second
	}
	return sweepCase{p, []strike{one(i), one(second)}}
}

// allPlots returns the plots that match, each played once without a fault to count its points.
func allPlots(t *testing.T, match func(name string) bool) (plots []*plot) {
	for _, l := range layouts() {
		for i := range sweepStories {
			p := &plot{layout: l, story: &sweepStories[i], faults: faultsIn(l)}
			if !match(p.String()) || !p.story.fits(l) {
				continue
			}
			r := sweepCase{plot: p}.play(nil)
			if r.fail != nil {
				t.Errorf("%v fails without a fault: %s", p, particulars.ReplaceAllString(r.fail.What, "_"))
			} else if r.points == 0 {
				t.Errorf("nothing happens in %v", p)
			}
			p.points = r.points
			plots = append(plots, p)
		}
	}
	return plots
}

// order visits each of size numbers once, in steps of a stride that has no factor in common with size.
// Any stretch of it is therefore spread evenly over all plots.
type order struct{ size, start, stride uint64 }

func newOrder(size, seed uint64) order {
	dice := Rand{seed}
	o := order{size: size, start: dice.Uint64() % size, stride: uint64(float64(size)*0.618) + dice.Uint64()%(size/64+1)}
	for gcd(o.stride, size) != 1 {
		o.stride++
	}
	return o
}

func gcd(a, b uint64) uint64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

func (o order) at(i uint64) uint64 {
	hi, lo := mathbits.Mul64(i, o.stride)
	return (o.start + mathbits.Rem64(hi, lo, o.size)) % o.size
}

// progress is what the file of -sweep.state holds. It counts for one set of cases in one order.
type progress struct{ Cases, Seed, Done uint64 }

func loadProgress(t *testing.T, fresh progress) progress {
	text, err := os.ReadFile(*sweepState)
	if *sweepState == "" || errors.Is(err, fs.ErrNotExist) {
		return fresh
	}
	var was progress
	if err := errors.Join(err, json.Unmarshal(text, &was)); err != nil {
		t.Fatalf("reading %s: %v; delete the file to begin anew", *sweepState, err)
	}
	if was.Cases != fresh.Cases || was.Seed != fresh.Seed {
		fmt.Printf("sweep: %s is of other cases or another seed, so the sweep begins anew\n", *sweepState)
		return fresh
	}
	return was
}

func (p progress) save(t *testing.T) {
	text, err := json.Marshal(p)
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(*sweepState), 0o755), os.WriteFile(*sweepState, text, 0o644)); err != nil {
		t.Errorf("noting the progress in %s: %v", *sweepState, err)
	}
}

// sweep is a run through the cases of some plots.
type sweep struct {
	plots []*plot
	order order

	sync.Mutex
	next, end uint64
	deadline  time.Time
	known     Coverage
	failed    map[string][]sweepCase // By the kind of failure.
}

func (s *sweep) take() (c sweepCase, ok bool) {
	s.Lock()
	defer s.Unlock()
	if s.next == s.end || *sweepTime != 0 && time.Now().After(s.deadline) {
		return c, false
	}
	i := s.order.at(s.next)
	s.next++
	for _, p := range s.plots {
		if i < p.size(*sweepFaults) {
			return p.caseAt(i, *sweepFaults), true
		}
		i -= p.size(*sweepFaults)
	}
	panic("sweep: a case beyond the last plot")
}

var particulars = regexp.MustCompile(`(?s)\n.*|(returned|holds) .*|\d+`)

func (s *sweep) work() {
	for c, ok := s.take(); ok; c, ok = s.take() {
		r := c.play(nil)
		s.Lock()
		for what := range r.cover {
			if strings.HasPrefix(what, knownPrefix) {
				s.known[what]++
			}
		}
		if r.fail != nil {
			kind := particulars.ReplaceAllString(r.fail.What, "_")
			s.failed[kind] = append(s.failed[kind], c)
		}
		s.Unlock()
	}
}

func (s *sweep) report(t *testing.T) {
	for _, what := range slices.Sorted(maps.Keys(s.known)) {
		fmt.Printf("sweep: %d cases met the %s\n", s.known[what], what)
	}
	for _, kind := range slices.Sorted(maps.Keys(s.failed)) {
		cases := s.failed[kind]
		t.Errorf("%d cases: %s", len(cases), kind)
		for _, c := range cases[:min(len(cases), 8)] {
			t.Logf("again: go test ./replication/sim -run 'TestSweep$' -sweep.show '%v'", c)
		}
	}
}

func TestSweep(t *testing.T) {
	if *sweepShow != "" {
		showCase(t, *sweepShow)
		return
	}
	only, err := regexp.Compile(*sweepOnly)
	if err != nil || *sweepFaults < 1 || *sweepFaults > 2 {
		t.Fatalf("-sweep.only has to be a regular expression (%v), and -sweep.faults 1 or 2", err)
	}
	kinds, err := regexp.Compile(*sweepKinds)
	if err != nil {
		t.Fatalf("-sweep.kinds has to be a regular expression: %v", err)
	}
	defer debug.SetGCPercent(debug.SetGCPercent(1600)) // A case is small and leaves much behind.
	s := &sweep{plots: allPlots(t, only.MatchString), deadline: time.Now().Add(*sweepTime), known: Coverage{}, failed: map[string][]sweepCase{}}
	size := uint64(0)
	for _, p := range s.plots {
		p.faults = slices.DeleteFunc(p.faults, func(f fault) bool { return !kinds.MatchString(f.name) })
		size += p.size(*sweepFaults)
	}
	if size == 0 {
		t.Fatalf("no plot that matches %q has a fault that matches %q", only, kinds)
	}
	done := loadProgress(t, progress{Cases: size, Seed: *sweepSeed})
	s.order, s.next, s.end = newOrder(size, *sweepSeed), done.Done, size
	if *sweepCases != 0 {
		s.end = min(size, s.next+*sweepCases)
	}
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(s.work)
	}
	workers.Wait()
	s.report(t)
	fmt.Printf("sweep: %d cases played in %d plots; %d of %d cases with %d faults are covered (%.4g %%)\n",
		s.next-done.Done, len(s.plots), s.next, size, *sweepFaults, 100*float64(s.next)/float64(size))
	if *sweepState != "" && !t.Failed() { // Cases that failed come again in the next run.
		done.Done = s.next
		done.save(t)
	}
}

// These cases have failed before. A case names its packet by number, which moves when the core sends
// other packets. So the fault is played at every packet of its story.
var sweepRegressions = []struct{ name, what string }{
	{"3+1 client/two Primaries part/3 loses 2", "a disk passed for equal to one Primary's while a write of the other was pending on it"},
	{"3/two Primaries meet again/0 loses 1", "two Primaries wrote alone while their new connection was still in its handshake"},
	{"3/two Primaries meet again/disk 0", "a disk followed the Primary that had its stamp from it, and kept a failed write that the other Primary lacked"},
	{"3+1 client/two Primaries meet again/crash 2", "a bit was dropped by positions that two Primaries had counted in different orders"},
	{"3+1 client/two Primaries meet again/isolate 1", "a resync ended before its target had heard that the source lacked a write"},
	{"3/shrink/1 loses 2", "an Outdated disk that had missed a shrink could neither repeat it nor get a resync"},
	{"3+1 client/promote a node that lacks a volume/crash 0", "a new daemon counted as replaced in a volume that had just been added"},
	{"2+1/promote a node that lacks a volume/cut 0 1", "a Primary with an old disk in a new volume refused the current data"},
	{"2+1 yielding/promote a node that lacks a volume/crash 1", "the same, with a new daemon"},
	{"3+1 client/migrate/crash 0", "a resuming Primary refused the data of a partner that had been demoted"},
}

//urbd:long
func TestSweepRegressions(t *testing.T) {
	for _, r := range sweepRegressions {
		c := namedCase(t, r.name+"@0")
		for at := range allPlots(t, func(name string) bool { return name == c.plot.String() })[0].points {
			c.strikes[0].at = at
			if result := c.play(nil); result.fail != nil {
				t.Errorf("%v (%s): %s", c, r.what, result.fail.What)
			}
		}
	}
}

// These cases with two faults have found something.
func TestSweepRegressionsOfTwoFaults(t *testing.T) {
	for name, what := range map[string]string{
		"3/resize/cut 0 1@3/power 2@36":                                     "a size changed while a bitmap was on its way, and the resync stood still for a minute",
		"3+1 client/migrate/cut 2 3@121/1 loses 3@174":                      "a failed write of a Primary that was then demoted stayed on some disks only",
		"3+1 client/migrate/2 loses 3@18/cut 1 3@59":                        "the same, before the second Primary had written",
		"3+1 client/migrate/0 loses 1@52/isolate 0@263":                     "a resync ended without a write that its source had got before a new stamp",
		"3+1 client/migrate/3 loses 0@13/cut 1 3@70":                        "the simulator's: it took a replaced Primary that was about to leave for a second one",
		"2+1 redundant/upgrade one of two Primaries/disk 0@75/crash 1@161":  "a Primary died before it had stored the other's generation, and refused its own disk",
		"3+1 client/upgrade one of two Primaries/3 loses 2@133/cut 1 3@360": "a disk followed one Primary into a generation without a failed write of the other",
		"2+1 redundant/two Primaries meet again/isolate 0@168/cut 0 2@176":  "a Primary waited for good for a record that the lost Primary had already gone past",
		"3+1 client/two Primaries meet again/2 loses 0@51/3 loses 2@108":    "the simulator's: a late promotion made a second Primary beside a client during the repair",
	} {
		if r := namedCase(t, name).play(nil); r.fail != nil {
			t.Errorf("%s (%s): %s", name, what, r.fail.What)
		}
	}
}

// showCase plays the case with the given name, and prints its trace.
func showCase(t *testing.T, name string) {
	if r := namedCase(t, name).play(func(line string) { fmt.Println(line) }); r.fail != nil {
		t.Error(r.fail.What)
	}
}

// namedCase returns the case that a failure has named.
func namedCase(t *testing.T, name string) sweepCase {
	parts := strings.Split(name, "/")
	var c sweepCase
	for _, l := range layouts() {
		for i := range sweepStories {
			if len(parts) >= 2 && l.name == parts[0] && sweepStories[i].name == parts[1] {
				c.plot = &plot{layout: l, story: &sweepStories[i], faults: faultsIn(l)}
			}
		}
	}
	if c.plot == nil {
		t.Fatalf("%q does not begin with a layout and a story", name)
	}
	for _, part := range parts[2:] {
		what, at, _ := strings.Cut(part, "@")
		s := strike{fault: slices.IndexFunc(c.faults, func(f fault) bool { return f.name == what })}
		if _, err := fmt.Sscan(at, &s.at); err != nil || s.fault < 0 {
			t.Fatalf("%q is not a fault, @ and the number of a packet", part)
		}
		c.strikes = append(c.strikes, s)
	}
	return c
}

// The order and the numbering together reach each pair of faults once.
func TestSweepNumbersEachCaseOnce(t *testing.T) {
	p := &plot{faults: make([]fault, 3), points: 7}
	seen, o := map[[2]strike]bool{}, newOrder(p.size(2), 5)
	for i := range o.size {
		c := p.caseAt(o.at(i), 2)
		pair := [2]strike(c.strikes)
		if seen[pair] || pair[0] == pair[1] || pair[0].at > pair[1].at || pair[1].at > p.points {
			t.Fatalf("case %d is %v", i, pair)
		}
		seen[pair] = true
	}
	if want := 21 * 20 / 2; len(seen) != want {
		t.Errorf("%d pairs, want %d", len(seen), want)
	}
}
