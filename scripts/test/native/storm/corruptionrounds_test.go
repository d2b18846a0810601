package storm

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file adds corruption to the rounds of pairs and clusters, and tells the plot of their faults.

// hasChecksums reports whether the disks store checksums. Those of the short storm in make test are as DRBD makes them.
func hasChecksums() bool { return os.Getenv("URBD_STORM") != "" }

const (
	killedDaemon = "a killed daemon"
	powerCut     = "a power cut"
	failingDisk  = "a failing disk"
)

// crashOf describes a trouble that costs some of all nodes their sure checksums.
func crashOf(name string, nodes []*native.Node, all int, isWhole, primaryLivesOn bool) trouble {
	t := trouble{name: name, nodes: nodes, losesSums: true, isApart: !isWhole, losesCache: name != killedDaemon && primaryLivesOn}
	if len(nodes) == all {
		t.name += " on all nodes"
	}
	return t
}

func writeDurably(n *native.Node, minor int, at int64, data []byte) error {
	volume, err := native.Dial(n.Socket(minor))
	if err != nil {
		return err
	}
	defer volume.Close()
	defer time.AfterFunc(lab.Scale(stuckAfter), func() { _ = volume.Close() }).Stop() // That ends a request which hangs.
	return errors.Join(volume.Do(native.Write, native.FUA, at, data), volume.Do(native.Flush, 0, 0, nil))
}

func (s *storm) writePlot(at int64, data []byte) error {
	return writeDurably(s.node(s.primary), native.Minor(s.primary, 0), at, data)
}

// beginCorruption corrupts blocks in three of four rounds of a pair.
func (s *storm) beginCorruption() {
	s.t.Helper()
	s.isCorrupting = hasChecksums() && s.r.IntN(4) > 0
	if !s.isCorrupting {
		return
	}
	s.step("blocks are corrupted from now on")
	if err := s.plot.begin(s.c.Nodes, s.writePlot); err != nil {
		s.t.Fatal(err)
	}
	s.repairFindings() // A daemon may have been upgraded.
	s.stopLoad()
}

// announce is called just before a crash of some nodes of a pair.
func (s *storm) announce(crash string, victims ...int) {
	if !s.isCorrupting || !s.node(victims[0]).Daemon().Running() {
		return
	}
	var nodes []*native.Node
	for _, i := range victims {
		nodes = append(nodes, s.node(i))
	}
	isWhole := !slices.Contains(s.failing[:], true) &&
		!slices.ContainsFunc(s.c.Nodes, func(n *native.Node) bool { return !n.Daemon().Running() || !s.isInSync(n.Status()) })
	s.plot.meet(crashOf(crash, nodes, 2, isWhole, crash == failingDisk || !slices.Contains(victims, s.primary)))
}

// isInSync is Status.Synced, but it allows for findings in the plot. Events count them as out of sync, and do not tell of
// their end. The comparison of the disks asks the daemons, and allows for none.
func (s *storm) isInSync(now *native.Status) bool {
	for _, p := range now.Peers {
		v := p.Volumes["0"]
		if kib, err := strconv.Atoi(v.OutOfSync); hasChecksums() && err == nil && kib<<10 <= len(s.plot.blocks)*blockSize {
			return p.State == "Connected" && v.Replication == "Established" && v.Disk == "UpToDate" && now.UpToDate()
		}
	}
	return now.Synced()
}

func (s *storm) judgeCorruption() {
	s.t.Helper()
	if !s.isCorrupting {
		return
	}
	s.stopLoad()
	s.step("the corruption is checked")
	s.isCorrupting = false
	if err := s.plot.judge(s.node(s.primary), native.Minor(s.primary, 0), s.writePlot, s.counters); err != nil {
		s.t.Fatal(err)
	}
}

// checkSums follows each round of a pair, and has both disks read.
func (s *storm) checkSums() {
	s.t.Helper()
	if err := errors.Join(scrubbed(s.node(s.primary)), falseAlarms(s.c.Nodes, s.counters)); err != nil {
		s.t.Fatal(err)
	}
}

func nodesOf(members []*member) (nodes []*native.Node) {
	for _, m := range members {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

// servingNode waits for a service in a cluster that is whole, and returns its node.
func (c *cluster) servingNode() *native.Node {
	var a *application
	if !until(lab.Scale(stuckAfter), func() bool { a = c.runningService(); return a != nil }) {
		c.t.Fatalf("no service runs in a cluster that is whole:%s", c.picture())
	}
	return a.node.Node
}

func (c *cluster) writePlot(at int64, data []byte) (err error) {
	until(lab.Scale(stuckAfter), func() bool { // The service may be about to move.
		err = writeDurably(c.servingNode(), minor, at, data)
		return err == nil
	})
	return err
}

// crashes are the strikes that are most often combined with corruption.
var crashes = []func(*strike){(*strike).crash, (*strike).crashAll, (*strike).powerOne, (*strike).powerAll}

// strikeBesideCorruption is a round with corruption. Half of these rounds have a single crash, and the others strikes
// of all kinds.
func (c *cluster) strikeBesideCorruption() {
	r := rand.New(rand.NewPCG(c.seed, uint64(c.round)))
	c.note("blocks are corrupted from now on")
	if err := c.plot.begin(nodesOf(c.disks), c.writePlot); err != nil {
		c.fail("%v", err)
		return
	}
	if !c.heal() { // A daemon may have been upgraded.
		return
	}
	if r.IntN(2) == 0 {
		c.strikeTogether(r, slices.Concat(strikes, sequences, crashes, crashes))
		return
	}
	time.Sleep(between(r, 0, 1500))
	c.count(strikesDealt)
	oneOf(r, crashes...)(c.newStrike(r.Uint64(), nil))
}

// announce is called just before a crash of some nodes of a cluster.
func (c *cluster) announce(crash string, victims ...*member) {
	isWhole := c.whole() && !slices.ContainsFunc(c.members, func(m *member) bool { return !m.Daemon().Running() })
	primaryLivesOn := slices.ContainsFunc(c.except(victims...), func(m *member) bool { return m.status().Role == "Primary" })
	c.plot.meet(crashOf(crash, nodesOf(victims), len(c.members), isWhole, primaryLivesOn || crash == failingDisk))
}

func (c *cluster) judgeCorruption() {
	c.quiet.Store(true) // A scrub gives way to the service.
	defer c.quiet.Store(false)
	c.judgeAndCount(func(counts counters) error { return c.plot.judge(c.servingNode(), minor, c.writePlot, counts) })
}

// checkSums follows each round of a cluster that has healed, and has all of its disks read.
func (c *cluster) checkSums() {
	c.quiet.Store(true)
	defer c.quiet.Store(false)
	if err := scrubbed(c.members[0].Node); err != nil {
		c.fail("%v", err)
	}
}

// judgeMismatches fails a round with a false alarm.
func (c *cluster) judgeMismatches() {
	c.judgeAndCount(func(counts counters) error { return falseAlarms(nodesOf(c.machines), counts) })
}

func (c *cluster) judgeAndCount(judge func(counters) error) {
	counts := counters{}
	if err := judge(counts); err != nil {
		c.fail("%v", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for what, n := range counts {
		c.counters[what] += n
	}
}
