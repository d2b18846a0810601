package sim

import (
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the runs of those who set no option and never type --force. Their operator knows nothing of the
// cluster's state, and tries to promote any node at any time.
//
// Two of three such runs are those of a pair. Their disks do not fail, and no daemon is replaced.

// defaultsRun is such a run. All its writes have FUA, so the oracle demands each answered write from every later read.
type defaultsRun struct {
	*Cluster
	dice *Rand
}

// defaultsTroubles are what happens to a running node.
var defaultsTroubles = []struct {
	name string
	do   func(*defaultsRun, *Node)
}{
	{"promotion", (*defaultsRun).promote},
	{"promotion", (*defaultsRun).promote},
	{"promotion", (*defaultsRun).promote},
	{"demotion", func(s *defaultsRun, n *Node) { s.Try(n, replication.Command{Kind: replication.CmdSecondary}) }},
	{"down", (*defaultsRun).down},
	{"disconnect", func(s *defaultsRun, n *Node) {
		n.Command(replication.Command{Kind: replication.CmdDisconnect, Peer: s.peerOf(n).ID, Stays: true})
	}},
	{"connect", func(s *defaultsRun, _ *Node) { s.connectAll(nil) }},
	{"link cut", func(s *defaultsRun, n *Node) { s.linkOf(n, s.peerOf(n)).Cut() }},
	{"link reset", func(s *defaultsRun, n *Node) { s.linkOf(n, s.peerOf(n)).Reset() }},
	{"link lost at one end", func(s *defaultsRun, n *Node) { s.linkOf(n, s.peerOf(n)).loseAt(n) }},
	{"network healed", func(s *defaultsRun, _ *Node) { s.healAll() }},
	{"all repaired", func(s *defaultsRun, _ *Node) { s.endFaults() }},
	{"node killed", func(_ *defaultsRun, n *Node) { n.Kill(false) }},
	{"power cut", func(_ *defaultsRun, n *Node) { n.Kill(true) }},
	{"slow disk", func(s *defaultsRun, n *Node) { n.vols[0].disk.stick(s.dice.Between(1e6, 3*Second)) }},
	{"detach", func(s *defaultsRun, n *Node) { n.vols[s.dice.Intn(len(n.vols))].Detach(false) }},
	{"attach", func(s *defaultsRun, _ *Node) { s.attachAll() }},
}

// RunWithoutOptions simulates a random run with the default options. Two of three runs are those of a pair. The others
// have three or four nodes: with a record, with peers that keep none, or in a chain.
func RunWithoutOptions(o Options) (l Result) {
	s := newDefaultsRun(o.Seed)
	s.Log, s.quiet = o.Log, o.Log == nil
	defer func() {
		l.Cover, l.Time, l.IOs, l.Digest = s.Cover, s.now, s.requests, uint64(s.digest)
		switch r := recover().(type) {
		case nil:
		case *Failure:
			l.Fail, r.Trace = r, s.Trace()
		default:
			l.Fail = &Failure{What: fmt.Sprintf("panic: %v\n%s", r, debug.Stack()), Trace: s.Trace()}
		}
	}()
	s.tracef("%d nodes, clients %b, apart %v, no votes %v", len(s.Nodes), s.clients, s.Apart, s.keepsNoVotes)
	if len(s.Nodes) == 2 && o.Seed%4 == 0 { // A pair with disks of day 0 follows the rules of a cluster.
		s.beginAtFirstDay()
	} else {
		s.upAll()
		s.Do(s.Nodes[0], replication.Command{Kind: replication.CmdPrimary, Force: true})
	}
	s.repair()
	for range 4 {
		for range 10 + s.dice.Intn(30) {
			s.observe()
		}
		s.repair()
	}
	return l
}

func newDefaultsRun(seed uint64) *defaultsRun {
	dice := &Rand{seed ^ 0xca7e1e55}
	conf := DefaultPair()
	conf.Sectors, conf.Volumes, conf.Volatile = 2048, 1+dice.Intn(5)/4, dice.Chance(0.7)
	conf.Res.Quorum = replication.QuorumOpts{IsDefault: true, Suspend: true}
	if dice.Chance(0.3) {
		conf.PeerDev.ResyncRate, conf.PeerDev.CPlanAhead = 256, 0 // The disks are slow, so troubles meet resyncs.
	}
	size := []int{2, 2, 2, 2, 2, 2, 3, 3, 4}[dice.Intn(9)]
	s := &defaultsRun{Cluster: NewCluster(seed, size, conf), dice: dice}
	if size == 2 {
		return s
	}
	switch dice.Intn(5) {
	case 0:
		s.withoutRecords()
	case 1:
		s.Apart[[2]uint8{0, 2}] = true
		return s
	}
	if dice.Chance(0.5) {
		s.clients = 1 << (size - 1)
	}
	return s
}

func (s *defaultsRun) peerOf(n *Node) *Node {
	peers := s.peersOf(n)
	return peers[s.dice.Intn(len(peers))]
}

// observe has applications work and one trouble happen. A node that is down may be started instead.
func (s *defaultsRun) observe() {
	s.work()
	n, t := s.Nodes[s.dice.Intn(len(s.Nodes))], defaultsTroubles[s.dice.Intn(len(defaultsTroubles))]
	if n.Core != nil {
		s.tracef("trouble: %s, n%d", t.name, n.ID)
		s.Cover["fault "+t.name]++
		t.do(s, n)
	} else if s.dice.Chance(0.6) {
		s.Restart(n)
	}
	s.Run([]int64{0, 1e5, 1e6, 1e7, 3e8, 3 * Second, 15 * Second}[s.dice.Intn(7)])
}

// work gives each Primary some reads and writes.
func (s *defaultsRun) work() {
	for _, n := range s.Nodes {
		for i := s.dice.Intn(6); i > 0 && n.Core != nil && n.open() && !n.awaits(replication.CmdSecondary); i-- {
			op := []replication.Op{replication.OpWrite, replication.OpRead}[s.dice.Intn(2)]
			at := unit.Sector(s.dice.Intn(16) * unit.SectorsPerBit)
			n.vols[s.dice.Intn(len(n.vols))].Submit(op, at, unit.SectorsPerBit, op == replication.OpWrite, nil)
			s.Run(s.dice.Between(0, 1e6))
		}
	}
}

// promote tries a promotion. If it succeeds beside another Primary, a record must keep that Primary from writing.
func (s *defaultsRun) promote(n *Node) {
	if n.Core.Primary() {
		return
	}
	r := s.Try(n, replication.Command{Kind: replication.CmdPrimary, Auto: s.dice.Chance(0.3)})
	if !r.Done {
		s.failf("node %d: a promotion gets no answer\n%s", n.ID, s.Dump())
	}
	s.Cover[fmt.Sprintf("careless promotion: %v", r.OK())]++
	if !r.OK() {
		return
	}
	for _, o := range s.Nodes {
		if o != n && o.Core != nil && o.Core.Primary() {
			s.checkOldPrimary(o)
		}
	}
	for _, v := range n.vols {
		v.Submit(replication.OpRead, 0, 8*unit.SectorsPerBit, false, nil)
		v.Submit(replication.OpRead, 8*unit.SectorsPerBit, 8*unit.SectorsPerBit, false, nil)
	}
}

// checkOldPrimary checks that a Primary which was replaced writes nothing, and then reboots it.
func (s *defaultsRun) checkOldPrimary(n *Node) {
	var writes []*operation
	for _, v := range n.vols {
		writes = append(writes, v.Submit(replication.OpWrite, 0, unit.SectorsPerBit, true, nil))
	}
	s.Run(20 * Second)
	if slices.ContainsFunc(writes, func(op *operation) bool { return op != nil && op.Done && op.Errno == 0 }) {
		s.failf("two writers: node %d has written after another node was promoted\n%s", n.ID, s.Dump())
	}
	n.Kill(false)
}

// down is urbdadm down. It stops at the first step that is refused, as the daemon does.
func (s *defaultsRun) down(n *Node) {
	steps := []replication.Command{{Kind: replication.CmdSecondary}}
	for _, o := range s.peersOf(n) {
		steps = append(steps, replication.Command{Kind: replication.CmdDisconnect, Peer: o.ID})
	}
	for _, v := range n.vols {
		steps = append(steps, replication.Command{Kind: replication.CmdDetach, Vol: int(v.num)})
	}
	for _, step := range steps {
		if r := s.Try(n, step); !r.OK() && r.Code != state.SSAlreadyStandAlone {
			return
		}
	}
	n.Kill(s.dice.Chance(0.5))
}

func (s *defaultsRun) endFaults() {
	s.healAll()
	s.restartAll()
	s.attachAll()
	s.connectAll(nil)
}

// repair brings all nodes back. Their disks have to become equal without a split brain, and any node can then be promoted.
func (s *defaultsRun) repair() {
	s.tracef("repair")
	s.await("equal disks", func() bool {
		s.endFaults()
		for _, n := range s.Nodes {
			if n.Core.Primary() && len(n.replies) == 0 {
				n.Command(replication.Command{Kind: replication.CmdSecondary})
			}
		}
		isPrimary := func(n *Node) bool { return n.Core.Primary() }
		return s.within(2*Second, func() bool {
			return s.Quiet() && s.InSync() && s.rolesAgree() && s.idle() && !slices.ContainsFunc(s.Nodes, isPrimary)
		})
	})
	if s.Cover["handler split-brain"] > 0 {
		s.failf("a split brain was reported\n%s", s.Dump())
	}
	s.CheckSettled()
	n := s.Nodes[s.dice.Intn(len(s.Nodes))]
	s.await("a promotion without force", func() bool { return s.Try(n, replication.Command{Kind: replication.CmdPrimary}).OK() })
}
