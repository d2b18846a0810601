package many

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

// stepsEnv lists numbers of resources.
const stepsEnv = "URBD_MANY"

// Commands for all resources do for each what they would do for it alone.
func TestAll(t *testing.T) {
	const count = 10 // so many that urbdadm starts the lower tools once
	p := newPair(t, count)
	p.each(func(n *node) { n.Run("urbdadm", "up", "all") })
	p.each(func(n *node) { n.awaitConnected(count, time.Minute) })
	p.each(func(n *node) {
		if out := n.Run("urbdadm", "--dry-run", "adjust", "all"); out != "" {
			t.Errorf("%s: after up there is something to adjust:\n%s", n.Name, out)
		}
		var names []string
		for line := range strings.Lines(n.Run("urbdsetup", "status")) {
			if f := strings.Fields(line); len(f) > 0 && line[0] != ' ' {
				names = append(names, f[0])
			}
		}
		if len(names) != count || !slices.IsSorted(names) {
			t.Errorf("%s: status lists %v", n.Name, names)
		}
		if o := n.Fails("urbdadm", "primary", "all"); strings.Count(o.Stderr, "Need access to UpToDate data") != count {
			t.Errorf("%s: primary all with disks that are not UpToDate:\n%s", n.Name, o.Stderr)
		}
	})
	p.each(func(n *node) {
		n.Run("urbdadm", "down", "all")
		n.awaitConnected(0, time.Minute)
		if out := n.Run("urbdsetup", "show"); strings.Contains(out, "resource") {
			t.Errorf("%s: left after down all:\n%s", n.Name, out)
		}
	})
}

// TestMany prints figures for each number of resources.
func TestMany(t *testing.T) { forEachStep(t, measure) }

// forEachStep runs a benchmark for each number of resources that was asked for.
func forEachStep(t *testing.T, measure func(t *testing.T, count int)) {
	steps := os.Getenv(stepsEnv)
	if steps == "" {
		t.Skipf("a benchmark: %s=10,100,1000", stepsEnv)
	}
	for word := range strings.SplitSeq(steps, ",") {
		count, err := strconv.Atoi(word)
		if err != nil {
			t.Fatalf("%s: %v", stepsEnv, err)
		}
		t.Run(word, func(t *testing.T) { measure(t, count) })
	}
}

// idle is for how long nothing happens: some pings of each connection.
const idle = 30 * time.Second

func measure(t *testing.T, count int) {
	p := newPair(t, count)
	a := p.nodes[0]
	say := func(what string, value float64, unit string) {
		t.Logf("%5d resources: %-22s %9.3f %s", count, what, value, unit)
	}
	timed := func(what string, do func()) {
		begin := time.Now()
		do()
		say(what, time.Since(begin).Seconds(), "s")
	}
	all := func(command string) func() {
		return func() { p.each(func(n *node) { n.RunFor(10*time.Minute, "urbdadm", command, "all") }) }
	}
	timed("up, connected", func() {
		all("up")()
		p.each(func(n *node) { n.awaitConnected(count, time.Minute) })
	})
	say("the daemon's CPU time", a.cpu().Seconds(), "s")
	timed("adjust", all("adjust"))
	for _, args := range [][]string{{"role", name(0)}, {"status", name(0)}, {"status"}, {"resource-options", name(0), "--on-no-data-accessible=io-error"}} {
		var took []time.Duration
		for range 9 {
			begin := time.Now()
			a.Run(append([]string{"urbdsetup"}, args...)...)
			took = append(took, time.Since(begin))
		}
		slices.Sort(took)
		say(strings.Join(args[:min(len(args), 2)], " "), float64(took[len(took)/2])/1e6, "ms")
	}
	var took []time.Duration
	daemonBefore, toolsBefore := a.processCPU(), childrenCPU()
	for range 5 {
		begin := time.Now()
		if o := a.Fails("urbdadm", "health"); strings.Count(o.Stdout, "state: This node is") != count { // No disk has data.
			t.Errorf("health does not list %d resources: %s", count, o.Stderr)
		}
		took = append(took, time.Since(begin))
	}
	slices.Sort(took)
	say("urbdadm health", float64(took[len(took)/2])/1e6, "ms")
	say("its CPU time, in all", float64(a.processCPU()-daemonBefore+childrenCPU()-toolsBefore)/5e6, "ms")
	before := a.cpu()
	time.Sleep(idle)
	say("idle", 100*float64(a.cpu()-before)/float64(idle), "% of a core")
	say("memory", float64(a.memory()), "MiB")
	if hold, err := time.ParseDuration(os.Getenv("URBD_MANY_HOLD")); err == nil { // to look at the daemon
		t.Logf("pid %d", a.daemon.Pid())
		time.Sleep(hold)
	}
	before, toolsBefore = a.processCPU(), childrenCPU()
	timed("down", all("down"))
	say("its CPU time, one node", (a.processCPU() - before + (childrenCPU()-toolsBefore)/2).Seconds(), "s")
}

// processCPU is the CPU time of the daemon, with that of threads that have ended.
func (n *node) processCPU() time.Duration {
	var ts unix.Timespec
	clock := int32(^n.daemon.Pid()<<3 | 2) // as clock_getcpuclockid(3) makes it
	if err := unix.ClockGettime(clock, &ts); err != nil {
		n.t.Fatalf("%s: time of the daemon: %v", n.Name, err)
	}
	return time.Duration(ts.Nano())
}

// childrenCPU is the CPU time of the commands that have ended.
func childrenCPU() time.Duration {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_CHILDREN, &usage) // It fails only for other arguments.
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
