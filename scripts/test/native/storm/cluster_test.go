package storm

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// perCluster is how long a cluster begins new rounds: the next one has another layout.
const perCluster = 45 * time.Second

// eventLag is how much later than a change its event may arrive.
const eventLag = time.Second

// These are the keys of counters.
const (
	clustersLived  = "clusters"
	roundsPlayed   = "rounds"
	roundsCompared = "rounds that ended with a comparison of the disks"
	strikesDealt   = "faults and commands"
	imagesRestored = "disks that were set back to an image"
	votesLost      = "votes that were lost"
	migrations     = "migrations with two Primaries"
	handOvers      = "hand-overs of the service during a migration"
	answeredWrites = "answered writes"
)

// counters counts what has happened, by its description.
type counters map[string]int

func (t counters) String() string {
	var b strings.Builder
	for _, what := range slices.Sorted(maps.Keys(t)) {
		fmt.Fprintf(&b, "\n%8d %s", t[what], what)
	}
	return b.String()
}

// stormClusters breaks one cluster after the other. Each has a seed of its own, the one after that
// of the cluster before. A cluster that fails does not end the storm.
func stormClusters(t *testing.T, seed uint64, d time.Duration, round func(*cluster)) {
	total, first := counters{}, seed
	for end := time.Now().Add(d); time.Now().Before(end); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newCluster(t, seed, drawSetup(seed), total)
			until := time.Now().Add(min(perCluster, time.Until(end)))
			for c.play(func() { round(c) }) && time.Now().Before(until) {
			}
		})
	}
	t.Logf("seeds %d to %d:%v", first, seed-1, total)
}

// cluster is three to five nodes with a promoter on each, and what happens to them.
type cluster struct {
	t        *testing.T
	seed     uint64
	setup    setup
	machines []*member // The members, and those that may become members. The list never changes.
	members  []*member
	disks    []*member // the members that have a disk
	usedIDs  int       // The node-ids below it have been given out.
	volumes  int
	diskMB   int // The size of the first volume's lower disks.
	ledger   *ledger
	plot     *plot
	round    int
	part     string // The value of ONLY that plays these rounds again, if it is not "clusters".

	hasDefaultTimeouts bool
	allowsTwoPrimaries bool
	migrating          atomic.Bool            // Only the promoter of host acts, and it keeps its node Primary when the service is stopped.
	host               atomic.Pointer[member] // It is nil while a migration hands the service over.

	preferred atomic.Pointer[member] // Its promoter is the quickest.
	closed    atomic.Int64           // While it is above 0, no promoter starts the service.
	quiet     atomic.Bool            // Services send no requests.
	ended     atomic.Bool
	changes   atomic.Int64 // of any node's status

	logs     string
	mu       sync.Mutex
	journal  []string // steps, and between them all changes of state
	steps    []string
	counters counters
}

// newCluster starts a cluster, and returns when a service writes to it. What it counts is added to
// total when the test ends.
func newCluster(t *testing.T, seed uint64, s setup, total counters) *cluster {
	logs, err := filepath.Abs(filepath.Join("../../../../out/storm", fmt.Sprint("cluster-", seed)))
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, seed: seed, setup: s, volumes: 1, diskMB: clusterDiskMB, usedIDs: s.disks + s.diskless, logs: logs, ledger: newLedger(), counters: counters{clustersLived: 1}}
	t.Cleanup(func() { c.report(total) })
	c.plot = newPlot(t, seed, true)
	c.note("%v", s)
	names := []string{"a", "b", "c", "d", "e", "f"}[:c.usedIDs+1] // The last machine is a spare.
	nodes := native.New(t, native.Options{Nodes: names, Diskless: names, Spare: 1, DiskMB: clusterDiskMB, Faults: true, Down: true, Logs: logs})
	for id, n := range nodes.Nodes {
		m := &member{Node: n, cluster: c, name: n.Name, id: id, diskful: id < s.disks, owed: map[string]bool{}}
		c.machines = append(c.machines, m)
		if m.store, err = n.Disk(0).Store(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { m.store.Close() })
		m.Watch(m.see)
		m.useLargePackets()
	}
	c.setMembers(c.machines[:c.usedIDs])
	for _, m := range c.members {
		m.WriteFile(confFile, m.configuration())
		if m.hasDisk() {
			m.restore(image{})
			m.createMetaData(m.id == 0)
		}
		m.Run("urbdadm", "up", native.Resource)
	}
	if !until(time.Minute, c.whole) {
		t.Fatalf("the new cluster does not become whole:%s", c.picture())
	}
	c.startPromoters()
	if !c.awaitWrites(time.Minute) {
		t.Fatalf("no service writes to the new cluster:%s", c.picture())
	}
	return c
}

// setMembers is called between strikes, when the members or their disks change.
func (c *cluster) setMembers(members []*member) {
	c.members = slices.Clone(members)
	c.disks = slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return !m.hasDisk() })
}

func (c *cluster) startPromoters() {
	c.preferred.Store(c.members[0])
	var promoters sync.WaitGroup
	for i, m := range c.machines {
		promoters.Go(func() { m.promote(rand.New(rand.NewPCG(c.seed, uint64(1000+i)))) })
	}
	c.t.Cleanup(func() {
		c.ended.Store(true)
		for _, m := range c.machines {
			m.Daemon().End() // Whatever a promoter waits for ends with it.
		}
		promoters.Wait()
	})
}

// play is one round: things break, the cluster heals, and the data are checked. It reports whether the cluster is fit
// for another round.
func (c *cluster) play(breakThings func()) bool {
	c.round++
	for _, m := range c.machines {
		m.logRead = len(m.Daemon().Log())
		m.recordsJudged = m.logRead
	}
	c.count(roundsPlayed)
	c.note("round %d", c.round)
	breakThings()
	c.checkHealth(false)
	var differing []int
	if !c.t.Failed() && c.heal() {
		c.judgeCorruption()
		c.checkHealth(true)
		c.checkPromise(false)
		if differing = c.compare(); len(differing) == 0 && hasChecksums() {
			c.checkSums()
		}
	}
	c.plot.stop()
	c.judgeMismatches()
	c.checkNoSplitBrain()
	c.verdict(differing)
	return !c.t.Failed()
}

// strikeOrWork gives one round in five each to planned work, to a mistake, and to corruption.
func (c *cluster) strikeOrWork() {
	switch rand.New(rand.NewPCG(uint64(c.round), c.seed)).IntN(5) {
	case 0:
		c.workAsPlanned()
	case 1:
		c.makeMistake()
	case 2:
		c.strikeBesideCorruption()
	default:
		c.strikeAtRandom()
	}
}

// strikeAtRandom deals some strikes that overlap, and waits for their ends.
func (c *cluster) strikeAtRandom() {
	r := rand.New(rand.NewPCG(c.seed, uint64(c.round)))
	switch first := c.newStrike(r.Uint64(), nil); r.IntN(20) {
	case 0:
		// The round has nothing else. Peers that were all restarted would have forgotten what the disk had.
		first.setBack(r.IntN(2) == 0)
		return
	case 1, 2:
		first.destroyCopy()
	case 3, 4, 5, 6, 7, 8, 9:
		c.count(strikesDealt)
		oneOf(r, sequences...)(first)
		if r.IntN(3) > 0 {
			return
		}
	case 10, 11:
		first.loseVote()
	case 12, 13:
		c.migrate()
		return
	case 14, 15, 16:
		c.staySick()
		return
	}
	c.strikeTogether(r, slices.Concat(strikes, sequences))
}

// strikeTogether deals strikes of some kinds.
func (c *cluster) strikeTogether(r *rand.Rand, kinds []func(*strike)) {
	// Half of the rounds have only three kinds of strikes. A sequence that needs the same kind
	// several times is far more likely there.
	if r.IntN(2) == 0 {
		kinds = []func(*strike){oneOf(r, kinds...), oneOf(r, kinds...), oneOf(r, kinds...)}
	}
	var all sync.WaitGroup
	if r.IntN(3) == 0 { // The first strikes meet no Primary, and then all promoters start at once.
		reopen, closedFor := c.closeEverywhere(), between(r, 500, 5000)
		all.Go(func() {
			time.Sleep(closedFor)
			reopen()
		})
	}
	var again *member
	for range 3 + r.IntN(8) {
		do, s := oneOf(r, kinds...), c.newStrike(r.Uint64(), again)
		victim, before := s.victim, s.victim.status()
		c.count(strikesDealt)
		all.Go(func() { do(s) })
		longest := oneOf(r, 50, 600, 1500, 3500)
		again = nil
		if r.IntN(2) == 0 { // The next strike falls into the victim's reaction to this one.
			until(3*time.Second, func() bool { return victim.status() != before })
			longest, again = oneOf(r, 10, 100, 500), oneOf(r, nil, victim)
		}
		time.Sleep(between(r, 0, longest))
	}
	all.Wait()
}

// compare checks every disk of a recovered cluster against the ledger, and returns the blocks in which the disks
// differ.
func (c *cluster) compare() (differing []int) {
	c.quiet.Store(true)
	defer c.quiet.Store(false)
	var images []image
	for settled := false; !settled; {
		if !until(healWithin, func() bool { return c.whole() && c.idle() }) {
			c.fail("requests get no answer, or the cluster does not stay whole:%s", c.picture())
			return nil
		}
		before := c.changes.Load()
		images = nil
		for _, m := range c.disks {
			images = append(images, m.image())
		}
		if differing = differences(images, int(c.disks[0].Figures(0).Size<<10/blockSize)); len(differing) > 0 {
			time.Sleep(eventLag) // A node may have lost a peer, and its event may be on the way.
		}
		settled = c.changes.Load() == before
	}
	asked := time.Now()
	for i, m := range c.disks {
		for stripe := range stripes {
			for block := stripe * blocksPerStripe; block < stripe*blocksPerStripe+stripeBlocks; block++ {
				c.ledger.judge(miss{disk: m, asked: asked, block: block}, images[i].block(block))
			}
		}
	}
	for _, block := range differing {
		for i, m := range c.disks {
			c.log("block %d on %s: %s", block, m.name, c.ledger.describe(block, images[i].block(block)))
		}
	}
	c.count(roundsCompared)
	return differing
}

// idle tells whether no service has a request under way.
func (c *cluster) idle() bool {
	return !slices.ContainsFunc(c.members, func(m *member) bool {
		a := m.application.Load()
		return a != nil && a.busy.Load() > 0
	})
}

// differences returns the blocks of the volume in which some images differ. Meta data follow the
// volume's dataBlocks.
func differences(images []image, dataBlocks int) []int {
	found := map[int]bool{}
	for _, one := range images {
		for block, data := range one {
			if block < dataBlocks && slices.ContainsFunc(images, func(other image) bool { return !bytes.Equal(data, other.block(block)) }) {
				found[block] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// verdict fails the test for all that was found in the round.
func (c *cluster) verdict(differing []int) {
	misses, violations := c.ledger.takeFindings()
	if len(violations) > 0 {
		c.fail("%s", strings.Join(violations[:min(len(violations), 5)], "\n"))
	}
	if len(misses) > 0 {
		var first []string
		c.ledger.mu.Lock()
		for _, m := range misses[:min(len(misses), 200)] {
			first = append(first, m.String())
		}
		c.ledger.mu.Unlock()
		c.log("%s", strings.Join(first, "\n"))
		c.fail("answered writes are missing in %d reads. The first: %s", len(misses), first[0])
	}
	if len(differing) > 0 {
		c.fail("all disks are UpToDate, and differ in %d blocks, first in block %d", len(differing), differing[0])
	}
}

// log adds a line to the journal.
func (c *cluster) log(format string, args ...any) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	line := clock(time.Now()) + " " + fmt.Sprintf(format, args...)
	c.journal = append(c.journal, line)
	return line
}

// note is log for a step, which a failure prints.
func (c *cluster) note(format string, args ...any) {
	line := c.log(format, args...)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.steps = append(c.steps, line)
}

func (c *cluster) fail(format string, args ...any) {
	c.t.Helper()
	c.t.Errorf("round %d: %s", c.round, c.log("FAILED: "+format, args...))
}

func (c *cluster) count(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counters[what]++
}

func (c *cluster) counted(what string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counters[what]
}

// report ends the test of a cluster. The logs are kept if it has failed, or if URBD_STORM_KEEP is set.
func (c *cluster) report(total counters) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for what, n := range c.counters {
		total[what] += n
	}
	c.t.Logf("%v: %d rounds, %d services, %d answered writes", c.setup, c.round, len(c.ledger.services), c.counters[answeredWrites])
	if !c.t.Failed() && os.Getenv("URBD_STORM_KEEP") == "" {
		if err := os.RemoveAll(c.logs); err != nil {
			c.t.Error(err)
		}
		return
	}
	if err := os.WriteFile(filepath.Join(c.logs, "steps"), []byte(strings.Join(c.journal, "\n")+"\n"), 0o644); err != nil {
		c.t.Error(err)
	}
	if !c.t.Failed() {
		c.t.Logf("logs, and all steps and states: %s", c.logs)
		return
	}
	total["clusters that FAILED"]++
	c.t.Logf("last steps:\n%s\nagain: make long JOB=storm ONLY=%s SEED=%d SECONDS=%.0f\nlogs, and all steps and states: %s",
		strings.Join(c.steps[max(0, len(c.steps)-lastSteps):], "\n"), cmp.Or(os.Getenv("URBD_STORM_ONLY"), c.part, "clusters"), c.seed, perCluster.Seconds(), c.logs)
}

// except returns all members but some.
func (c *cluster) except(some ...*member) []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return slices.Contains(some, m) })
}

func oneOf[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

// between draws a time between two numbers of milliseconds.
func between(r *rand.Rand, from, to int) time.Duration {
	return time.Duration(from+r.IntN(to-from)) * time.Millisecond
}

// until waits for at most limit, and tells whether a condition has come true.
func until(limit time.Duration, ok func() bool) bool {
	for end := time.Now().Add(limit); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}
