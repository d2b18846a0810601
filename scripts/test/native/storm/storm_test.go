package storm

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

// perPair is how long one pair is used. The next one has other options.
const perPair = time.Minute

// TestStorm runs a short, fixed storm of pairs, or what make long JOB=storm asks for. In that job, pairs and clusters
// get two fifths of the time each, and advice gets the rest, unless URBD_STORM_ONLY names one part. With "planned" the
// clusters see only planned work, with "migrations" only live migrations, and with "mistakes" only the mistakes of an
// administrator. With "advice" they are repaired by an operator who reads only "urbdadm health". With "sick" each round
// has one lasting fault, and with "corruption" each round corrupts blocks. With "known" it runs the steps that are
// known to lose data where the nodes keep no record.
func TestStorm(t *testing.T) {
	text := os.Getenv("URBD_STORM")
	if text == "" {
		stormPairs(t, 1, 20*time.Second)
		return
	}
	seconds, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("URBD_STORM=%s: %v", text, err)
	}
	seed, d := lab.Seed(), time.Duration(seconds)*time.Second
	switch only := os.Getenv("URBD_STORM_ONLY"); only {
	case "pairs":
		stormPairs(t, seed, d)
	case "clusters":
		stormClusters(t, seed, d, (*cluster).strikeOrWork)
	case "planned":
		stormClusters(t, seed, d, (*cluster).workAsPlanned)
	case "migrations":
		stormClusters(t, seed, d, (*cluster).migrate)
	case "mistakes":
		stormClusters(t, seed, d, (*cluster).makeMistake)
	case "sick":
		stormClusters(t, seed, d, (*cluster).staySick)
	case "corruption":
		stormClusters(t, seed, d, (*cluster).strikeBesideCorruption)
	case "advice":
		stormClusters(t, seed, d, (*cluster).neglectAndAdvise)
	case "known":
		playStories(t)
	case "":
		t.Run("pairs", func(t *testing.T) { stormPairs(t, seed, d*2/5) })
		t.Run("clusters", func(t *testing.T) { stormClusters(t, seed, d*2/5, (*cluster).strikeOrWork) })
		t.Run("advice", func(t *testing.T) { stormClusters(t, seed, d/5, (*cluster).neglectAndAdvise) })
	default:
		t.Fatalf("ONLY=%s: say pairs, clusters, planned, migrations, mistakes, sick, corruption, advice or known", only)
	}
}

// stormPairs breaks one pair after the other. Each has a seed of its own, the one after that of
// the pair before.
func stormPairs(t *testing.T, seed uint64, d time.Duration) {
	end, total, first := time.Now().Add(d), counters{}, seed
	for ok := true; ok && time.Now().Before(end); seed++ {
		ok = t.Run(fmt.Sprint(seed), func(t *testing.T) { live(t, seed, min(perPair, time.Until(end)), total) })
	}
	t.Logf("seeds %d to %d:%v", first, seed-1, total)
}

// live is the storm of one pair.
func live(t *testing.T, seed uint64, d time.Duration, total counters) {
	logs, err := filepath.Abs(filepath.Join("../../../../out/storm", fmt.Sprint(seed)))
	if err != nil {
		t.Fatal(err)
	}
	s := &storm{t: t, r: rand.New(rand.NewPCG(seed, 0)), seed: seed, logs: logs, begin: time.Now(), counters: total, known: os.Getenv("URBD_STORM_KNOWN") != ""}
	s.l.Tireless = true
	t.Cleanup(s.report)
	s.protocol = s.pick("C", "C", "A", "B")
	o := native.Options{Faults: true, Protocol: s.protocol, DiskMB: 1 << (4 + s.r.IntN(3)), Logs: logs, Checksums: hasChecksums(),
		Net: s.pick("", "", "data-integrity-alg crc32c;", "csums-alg crc32c;"), Disk: s.pick("", "al-extents 67;", "c-plan-ahead 0; resync-rate 40M;")}
	s.dual = s.protocol == "C" && s.r.IntN(3) == 0
	o.Dual, s.size = s.dual, o.DiskMB
	s.step("protocol %s, two Primaries %v, %d MiB, net { %s } disk { %s }", o.Protocol, s.dual, o.DiskMB, o.Net, o.Disk)
	s.c, s.plot = native.New(t, o), newPlot(t, seed, s.protocol == "C")
	if hasChecksums() {
		s.l.Guest = s.plot
	}
	t.Cleanup(func() {
		if t.Failed() {
			s.generations()
		}
	})
	s.promote(s.r.IntN(2))
	for end := s.begin.Add(d); time.Now().Before(end); {
		s.round()
	}
	t.Logf("protocol %s, two Primaries %v: %d rounds, %d requests, %d of them failed, in %v",
		s.protocol, s.dual, s.rounds, s.requests+s.errors, s.errors, time.Since(s.begin).Round(time.Second))
}

// storm is a pair and what happens to it.
type storm struct {
	t     *testing.T
	c     *native.Cluster
	r     *rand.Rand
	seed  uint64
	logs  string
	begin time.Time

	l            native.Load
	primary      int
	rounds       int
	requests     int64
	errors       int64
	plot         *plot
	isCorrupting bool     // Blocks are corrupted in this round.
	counters     counters // of all pairs
	steps        []string
	protocol     string
	dual         bool    // both nodes may be Primary
	size         int     // of the lower disks, MiB
	known        bool    // A Primary may lose its disk at any time; see spareLast.
	bad          bool    // some disk failed in this round: the load may have got errors
	failing      [2]bool // the disk of a node does now
}

func (s *storm) pick(of ...string) string { return of[s.r.IntN(len(of))] }

// step notes what is done next.
func (s *storm) step(format string, args ...any) {
	s.steps = append(s.steps, fmt.Sprintf("%7.2f  ", time.Since(s.begin).Seconds())+fmt.Sprintf(format, args...))
}

// lastSteps is how much of a long storm a failure prints.
const lastSteps = 60

func (s *storm) report() {
	if !s.t.Failed() {
		if err := os.RemoveAll(s.logs); err != nil {
			s.t.Error(err)
		}
		return
	}
	all := strings.Join(s.steps, "\n")
	if err := os.WriteFile(filepath.Join(s.logs, "steps"), []byte(all+"\n"), 0o644); err != nil {
		s.t.Error(err)
	}
	s.t.Logf("again: make long JOB=storm ONLY=pairs SEED=%d\n%s\nlogs and all steps: %s\nlast steps (seconds since the start):\n%s", s.seed, s.steps[0], s.logs,
		strings.Join(s.steps[max(0, len(s.steps)-lastSteps):], "\n"))
}

// generations notes what each node's meta data say of its data.
func (s *storm) generations() {
	for i, n := range s.c.Nodes {
		text, err := n.Try("urbdsetup", "get-gi", native.Resource, fmt.Sprint(1-i), "0")
		s.step("%s: generations %s %v", n.Name, strings.TrimSpace(text), err)
	}
}

func (s *storm) node(i int) *native.Node { return s.c.Nodes[i] }

// round breaks things under load, repairs them, and compares the disks.
func (s *storm) round() {
	s.rounds++
	s.bad = false
	s.step("round %d: %s is Primary", s.rounds, s.node(s.primary).Name)
	s.counters[roundsPlayed]++
	s.beginCorruption()
	s.startLoad()
	s.pause(20, 200)
	for range 1 + s.r.IntN(4) {
		s.breakSomething()
		s.pause(5, 500)
	}
	s.checkHealth(false)
	s.repairFindings()
	s.judgeCorruption()
	s.compare()
	s.checkHealth(true)
	if hasChecksums() {
		s.checkSums()
	}
}

// pause lets the pair work for a while, in milliseconds.
func (s *storm) pause(from, to int) {
	d := time.Duration(from+s.r.IntN(to-from)) * time.Millisecond
	time.Sleep(d) // the storm's own time: nothing is waited for
}

// startLoad starts the load on the Primary.
func (s *storm) startLoad() {
	s.t.Helper()
	s.l.Start(s.node(s.primary), native.Minor(s.primary, 0), s.r.Uint64())
}

// stopLoad ends the load. What is under way is answered, or the node has died.
func (s *storm) stopLoad() {
	s.t.Helper()
	if !s.l.Running() {
		return
	}
	bad := s.l.Halt()
	s.requests += s.l.Done.Swap(0)
	failed := s.l.Failed.Swap(0)
	s.errors += failed
	if bad != nil {
		s.t.Fatal(bad)
	}
	if failed > 0 && !s.bad {
		s.t.Fatalf("%d requests got I/O errors, and no disk had failed; the last at %s", failed, s.l.LastFailure())
	}
}

func (s *storm) promote(i int, options ...string) {
	s.t.Helper()
	s.node(i).Run(append([]string{"urbdadm", "primary", native.Resource}, options...)...)
	s.primary = i
}
