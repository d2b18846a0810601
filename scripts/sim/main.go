// Command sim runs random runs of pairs or clusters: one for each seed. Of
// a run that goes wrong it prints what is wrong, what happened before, and the
// command that repeats it.
package main

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/replication/sim"
)

var (
	seeds      = flag.Uint64("seeds", 100, "how many seeds")
	first      = flag.Uint64("seed", 0, "only this seed, with its whole trace")
	from       = flag.Uint64("from", 1, "the first of the seeds; 0: one that nobody has run before, which is printed")
	chapters   = flag.Int("chapters", 3, "chapters of trouble in each run")
	cover      = flag.Bool("cover", false, "print what happened how often")
	keep       = flag.Bool("k", false, "go on after a failure")
	full       = flag.Bool("full", false, "full runs: at least 10 simulated minutes and 2,000 requests, all kinds of faults; -chapters does not count")
	claim      = flag.Bool("claims", false, "fail if something that full runs claim to test never happened")
	shrink     = flag.Bool("shrink", false, "with -seed: cut down the full run of a seed that fails")
	steps      = flag.Int("steps", 0, "a full run ends after so many steps, 0: when it is long enough")
	mute       = flag.String("mute", "", "steps of a full run at which nothing happens, as 1-5,9")
	level      = flag.Uint("level", 101, "protocol level that the nodes speak: 101, or 118 to 124, which are DRBD 9's")
	cluster    = flag.Bool("cluster", false, "runs of clusters of 2 to 7 nodes")
	defaults   = flag.Bool("defaults", false, "runs of pairs and small clusters with no option set, whose operator promotes any node at any time")
	skewed     = flag.Bool("skewed", false, "with -cluster: each run leaves some troubles out, and has others often")
	kernels    = flag.Bool("kernels", false, "with -cluster: the nodes take each other for kernel DRBD")
	v08        = flag.Bool("v08", false, "with -cluster: two disks have v08 meta data, and all other nodes are clients")
	far        = flag.Bool("far", false, "with -cluster: all connections of one disk have allow-remote-read no")
	lossy      = flag.Bool("lossy", false, "the network loses segments, so any packet may hold up its stream for up to 200 ms")
	wide       = flag.Bool("wide", false, "with -cluster: the volume has more extents than the activity log has slots")
	races      = flag.Bool("races", false, "with -cluster: short troubles happen while a write has reached only some disks")
	corruption = flag.Bool("corruption", false, "with -cluster: disks get bad sectors and silent corruption, and scrubs meet all other troubles")
	sums       = flag.Bool("checksums", false, "most disks keep checksums, and every read meets corruption; a pair needs -level 124")
	sick       = flag.Bool("sick", false, "with -cluster: one node has a fault that stays, and the others have to write meanwhile")
	stalls     = flag.Bool("stalls", false, "with -cluster: one stream of a connection is often held up while the other goes on")
	aimed      = flag.Bool("aimed", false, "with -cluster: troubles come at moments in which states change, and operators do more")
	sizes      = flag.String("nodes", "", "with -cluster: skip the seeds whose cluster has another number of nodes than these, as 2-3,5")
	jobs       = flag.Int("j", runtime.NumCPU(), "runs at the same time")
	digests    = flag.Bool("digests", false, "print the digest of each run, which is equal for equal runs")
)

func main() {
	flag.Parse()
	debug.SetGCPercent(400) // runs are small and leave much behind
	if *from == 0 {
		*from = 1 + rand.Uint64N(1<<40)
		fmt.Printf("runs from seed %d on\n", *from)
	}
	for _, m := range modes {
		if m.wanted() {
			os.Exit(m.run())
		}
	}
	if *first != 0 && *shrink {
		os.Exit(cut(*first))
	}
	if *first != 0 {
		os.Exit(one(*first))
	}
	os.Exit(many())
}

// runSeed simulates the run of a pair, or of a cluster.
func runSeed(o sim.Options) sim.Result {
	if *defaults {
		return sim.RunWithoutOptions(o)
	}
	if *cluster {
		return sim.RunCluster(o)
	}
	return sim.RunPair(o)
}

// one shows the run of one seed.
func one(seed uint64) int {
	o := options(seed)
	o.Log = func(line string) { fmt.Println(line) }
	if l := runSeed(o); l.Fail != nil {
		fmt.Printf("FAILED: %s\n", l.Fail.What)
		return 1
	}
	return 0
}

// options are those of the flags, for a seed.
func options(seed uint64) sim.Options {
	o := sim.Options{Seed: seed, Chapters: *chapters, Steps: *steps, Level: uint32(*level), Skewed: *skewed, Aimed: *aimed, V08: *v08, Kernels: *kernels, Far: *far, Stalls: *stalls, Races: *races, Sick: *sick, Corruption: *corruption,
		Checksums: *sums, Lossy: *lossy, Wide: *wide}
	if *full || *shrink {
		o.Chapters = 0
	}
	o.Mute = numbers("mute", *mute)
	return o
}

// numbers reads the text of the flag with the given name, which is a list like 1-5,9.
func numbers(name, text string) (list []int) {
	for _, r := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' }) {
		from, to, found := strings.Cut(r, "-")
		if !found {
			to = from
		}
		a, err1 := strconv.Atoi(from)
		b, err2 := strconv.Atoi(to)
		if err1 != nil || err2 != nil || a > b {
			fmt.Fprintf(os.Stderr, "sim: -%s %q: not a list like 1-5,9\n", name, text)
			os.Exit(2)
		}
		for ; a <= b; a++ {
			list = append(list, a)
		}
	}
	return list
}

// run is what came of all seeds.
type run struct {
	sync.Mutex
	next, end uint64
	sizes     []int // Only clusters of so many nodes are lived. If it is nil, all are.
	finished  int
	total     sim.Coverage
	failed    int
	requests  int
	simulated int64 // ns
	digest    uint64
}

// many runs all seeds.
func many() int {
	start := time.Now()
	r := &run{next: *from, end: *from + *seeds, sizes: numbers("nodes", *sizes), total: sim.Coverage{}}
	if r.sizes != nil && !*cluster {
		fmt.Fprintln(os.Stderr, "sim: -nodes chooses among the runs of clusters; add -cluster")
		return 2
	}
	var wg sync.WaitGroup
	for range *jobs {
		wg.Go(r.work)
	}
	wg.Wait()
	if *cover {
		printCover(r.total)
	}
	printKnownFaults(r.total)
	unmet := 0
	if *claim {
		for _, what := range sim.UnmetAt(uint32(*level), r.total) {
			unmet++
			fmt.Printf("never hit: %s\n", what)
		}
	}
	if r.sizes != nil {
		fmt.Printf("skipped for their number of nodes: %d seeds\n", int(r.next-*from)-r.finished)
	}
	fmt.Printf("%d seeds, %d failed, %v; %d requests, %v simulated, digest %016x\n", r.finished, r.failed, time.Since(start).Round(time.Millisecond),
		r.requests, time.Duration(r.simulated).Round(time.Second), r.digest)
	if r.failed > 0 || unmet > 0 {
		return 1
	}
	return 0
}

// endless is how long no run takes, however busy the machine is: a core spins.
const endless = 10 * time.Minute

// work runs seeds until there are no more.
func (r *run) work() {
	for {
		r.Lock()
		if r.next >= r.end || r.failed > 0 && !*keep {
			r.Unlock()
			return
		}
		seed := r.next
		r.next++
		r.Unlock()
		if r.sizes != nil && !slices.Contains(r.sizes, sim.ClusterSize(seed)) {
			continue
		}
		spins := time.AfterFunc(endless, func() { panic(fmt.Sprintf("seed %d FAILED: it does not end\nagain: %s", seed, again(options(seed)))) })
		l := runSeed(options(seed))
		spins.Stop()
		r.Lock()
		for k, v := range l.Cover {
			r.total[k] += v
		}
		r.finished++
		r.requests += l.IOs
		r.simulated += l.Time
		r.digest += l.Digest
		if *digests {
			fmt.Printf("seed %d: %016x\n", seed, l.Digest)
		}
		if l.Fail != nil {
			r.failed++
			report(seed, l.Fail)
		}
		r.Unlock()
	}
}

// report prints a failure, and before it what happened last.
func report(seed uint64, fail *sim.Failure) {
	o := options(seed)
	if !*keep {
		o.Log = func(string) {} // the same run, with its trace kept
		for _, line := range runSeed(o).Fail.Trace {
			fmt.Println(line)
		}
	}
	fmt.Printf("seed %d FAILED: %s\nagain: %s\n", seed, fail.What, again(o))
}

// again is the command that repeats a run.
func again(o sim.Options) string {
	s := fmt.Sprintf("go run ./scripts/sim -seed %d", o.Seed)
	if *defaults {
		return s + " -defaults"
	}
	if o.Checksums {
		s += " -checksums"
	}
	if o.Lossy {
		s += " -lossy"
	}
	if *cluster {
		if o.Skewed {
			s += " -skewed"
		}
		if o.Wide {
			s += " -wide"
		}
		if o.Far {
			s += " -far"
		}
		if o.Races {
			s += " -races"
		}
		if o.Corruption {
			s += " -corruption"
		}
		if o.Sick {
			s += " -sick"
		}
		if o.Stalls {
			s += " -stalls"
		}
		if o.Kernels {
			s += " -kernels"
		}
		if o.V08 {
			s += " -v08"
		}
		if o.Aimed {
			s += " -aimed"
		}
		return s + " -cluster"
	}
	if o.Level != 101 {
		s += fmt.Sprintf(" -level %d", o.Level)
	}
	if o.Chapters > 0 {
		return fmt.Sprintf("%s -chapters %d", s, o.Chapters)
	}
	s += " -full"
	if o.Steps > 0 {
		s += fmt.Sprintf(" -steps %d", o.Steps)
	}
	if len(o.Mute) > 0 {
		s += " -mute " + ranges(o.Mute)
	}
	return s
}

// ranges writes a sorted list of numbers as 1-5,9.
func ranges(list []int) string {
	var parts []string
	for i := 0; i < len(list); {
		k := i
		for k+1 < len(list) && list[k+1] == list[k]+1 {
			k++
		}
		if k == i {
			parts = append(parts, strconv.Itoa(list[i]))
		} else {
			parts = append(parts, fmt.Sprintf("%d-%d", list[i], list[k]))
		}
		i = k + 1
	}
	return strings.Join(parts, ",")
}

// cut shrinks the run of a seed that fails.
func cut(seed uint64) int {
	o, fail := sim.Shrink(options(seed), func(left int) { fmt.Printf("%d steps are left\n", left) })
	if fail == nil {
		fmt.Printf("seed %d does not fail\n", seed)
		return 0
	}
	fmt.Printf("FAILED: %s\nagain: %s\n", fail.What, again(o))
	return 1
}

// printCover prints what happened how often, by kind.
func printCover(c sim.Coverage) {
	kind := ""
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if k, _, _ := strings.Cut(name, " "); k != kind {
			kind = k
			fmt.Printf("%s\n", kind)
		}
		fmt.Printf("%12d  %s\n", c[name], name)
	}
}

// printKnownFaults prints how often the runs met each of the faults that the protocol does not prevent yet.
func printKnownFaults(c sim.Coverage) {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if strings.HasPrefix(name, "known fault: ") {
			fmt.Printf("%s (%d times)\n", name, c[name])
		}
	}
}
