package sim

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// saga is a random life of a cluster of 2 to 7 nodes.
type saga struct {
	*Cluster
	dice    *Rand
	descent descent

	// guarded: quorum and redundancy of a majority, so operators promote whom and when they like.
	// Elsewhere they look first, as a cluster manager with fencing does.
	guarded bool
	rose    map[*Node]uint64 // when it was promoted, by the oracle's clock
	ousted  map[*Node]uint64 // when another node first had a write answered since

	preset uint64 // the generation of new disks, 0: none
}

const (
	sagaChapters = 4
	maxDeclined  = 1000 // more is a bitmap that is sent over and over
)

// LiveCluster lives the story of a cluster. Of the options Seed and Log count.
func LiveCluster(o Options) (l Life) {
	s := newSaga(o.Seed)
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
	s.tracef("%d nodes, clients %b, guarded %v, protocol %d, %+v, day 0 %v, fencing %d, two %v", len(s.Nodes), s.clients, s.guarded, s.Conf.Net.Protocol, s.Conf.Res,
		s.preset != 0, s.Conf.Net.Fencing, s.Conf.Net.TwoPrimaries)
	if s.preset != 0 {
		s.beginAtFirstDay()
	} else {
		s.begin(s.dice.Chance(0.5))
	}
	s.descent.begin(s.Nodes[0])
	for range sagaChapters {
		[]func(*Node){s.replaceDisk, s.grow, s.migrate}[s.dice.Intn(3)](s.anyNode())
		for range 10 + s.dice.Intn(30) {
			s.look()
		}
		s.repair()
	}
	if n := s.Cover["repl WFBitMapS -> Established"]; n > maxDeclined {
		s.failf("%d offers of a resync were declined", n)
	}
	return l
}

func newSaga(seed uint64) *saga {
	dice := &Rand{seed ^ 0xc105}
	n := []int{2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 4, 5, 5, 6, 7}[dice.Intn(17)]
	s := &saga{dice: dice, guarded: dice.Chance(0.35), rose: map[*Node]uint64{}, ousted: map[*Node]uint64{}}
	conf := DefaultPair()
	conf.Sectors, conf.Volumes, conf.Volatile = 2048, 1+dice.Intn(5)/4, dice.Chance(0.7)
	if n == 3 && dice.Chance(0.1) {
		conf.Sectors, conf.Volumes, conf.Disk.ALExtents = 10*8192, 1, 7
	} else if dice.Chance(0.3) {
		conf.PeerDev.ResyncRate, conf.PeerDev.CPlanAhead = 1024, 0
	}
	conf.Net.VerifyAlg, conf.Meta.External = "sha1", dice.Chance(0.2)
	if dice.Chance(0.2) {
		conf.Disk.ReadBalancing = uint8(1 + dice.Intn(5))
	}
	conf.Net.PingInt = []uint32{2, 10}[dice.Intn(2)]
	conf.Res.OnNoData = replication.OnNoData(dice.Intn(2))
	conf.Res.Quorum.Suspend = dice.Chance(0.5)
	switch {
	case s.guarded:
		conf.Res.Quorum.Nodes, conf.Res.Quorum.Redundancy = replication.QuorumMajority, replication.QuorumMajority
	case dice.Chance(0.3):
		conf.Res.Quorum.Nodes = replication.QuorumMajority
	case dice.Chance(0.3):
		conf.Net.Protocol = replication.ProtocolA + replication.Protocol(dice.Intn(2))
		if conf.Net.Protocol == replication.ProtocolA && dice.Chance(0.5) {
			conf.Net.OnCongestion, conf.Net.CongFill = replication.OCPullAhead, 128
		}
	}
	if dice.Chance(0.15) {
		conf.Net.CsumsAlg = "sha1"
	}
	s.equip(&conf, n)
	s.Cluster = NewCluster(seed, n, conf)
	s.Conf.Sectors = cmp.Or(conf.Disk.DiskSize, conf.Sectors)
	for _, node := range s.Nodes {
		node.Fence = func() int32 { return s.outdate(node) }
	}
	for id := n - 1; id >= 2 && dice.Chance(0.4) && (!s.guarded || id > 2); id-- {
		s.clients |= 1 << id
	}
	s.moved = s.transition
	return s
}

// equip draws what planned work needs. Two nodes are a cluster by quorum, or by disks of day 0.
func (s *saga) equip(conf *PairConfig, nodes int) {
	if s.dice.Chance(0.3) || nodes == 2 && conf.Res.Quorum.Nodes == 0 {
		s.preset, conf.Slots = firstDay, uint32(nodes-s.dice.Intn(2))
	}
	if conf.Volumes == 1 && s.dice.Chance(0.4) {
		conf.Disk.DiskSize = conf.Sectors - 2*growth
	}
	if s.dice.Chance(0.2) {
		conf.Disk.RSDiscardGran = 16 << 10
	}
	conf.Net.TwoPrimaries = !s.guarded && conf.Net.Protocol == replication.ProtocolC && s.dice.Chance(0.4)
	if !s.guarded && s.dice.Chance(0.15) {
		conf.Net.Fencing = replication.FPResource
	}
}

// look has applications work, and one thing happen meanwhile.
func (s *saga) look() {
	for range s.dice.Intn(4) {
		s.applications()
		s.Run(s.dice.Between(0, 1e6))
	}
	if len(s.inUse()) == 0 && s.dice.Chance(0.5) {
		s.promote(s.anyNode())
	} else {
		t := &troubles[s.dice.Intn(len(troubles))]
		n := s.anyNode()
		if all := s.inUse(); len(all) > 0 && s.dice.Chance(0.25) {
			n = all[0]
		}
		s.tracef("trouble: %s, n%d", t.name, n.ID)
		s.Cover["fault "+t.name]++
		t.do(s, n)
	}
	pause := []int64{1e5, 1e6, 20e6, 300e6, 1e9, 3e9, 15e9}[s.dice.Intn(7)]
	for range 4 {
		s.Run(pause / 4)
		if s.dice.Chance(0.4) {
			s.applications()
		}
	}
	s.resumeAll()
}

func (s *saga) anyNode() *Node { return s.Nodes[s.dice.Intn(len(s.Nodes))] }

// inUse are the nodes that have applications, or are about to.
func (s *saga) inUse() (all []*Node) {
	for _, n := range s.Nodes {
		if n.Core != nil && (n.Core.Primary() || n.rising() || s.resuming[n]) {
			all = append(all, n)
		}
	}
	return all
}

func (s *saga) applications() {
	for _, n := range s.inUse() {
		for range s.dice.Intn(4) {
			if v := n.vols[s.dice.Intn(len(n.vols))]; n.open() {
				s.watch(v, s.request(v))
			}
		}
	}
}

// watch judges the answer to a request beyond what the oracle does.
func (s *saga) watch(v *Volume, op *operation) {
	if op == nil {
		return
	}
	n := v.n
	op.unsure = s.ousted[n] != 0 // it may not have noticed yet
	op.then = func(op *operation) {
		if op.Errno != 0 || !op.isWrite() {
			return
		}
		if at := s.ousted[n]; at != 0 && op.begin > at && s.Conf.Volumes == 1 {
			s.failf("node %d had a write answered after another partition had one\n%s", n.ID, s.Dump())
		}
		for _, o := range s.inUse() {
			if o != n && !s.migrating && s.ousted[o] == 0 && op.begin > s.rose[o] && !(o.rising() && !s.resuming[o] && !o.Core.Primary()) {
				s.ousted[o] = s.oracle.clock
			}
		}
		s.descent.answered(v, op)
	}
}

// transition follows what the cores do.
func (s *saga) transition(n *Node, t *replication.Transition) {
	switch {
	case t.Kind == replication.StRole && state.Role(t.To) == state.Primary && !s.resuming[n]:
		s.rose[n], s.ousted[n] = s.oracle.clock, 0
		s.onlyPrimary(n)
		if s.Conf.Net.Protocol != replication.ProtocolC && slices.ContainsFunc(s.Nodes, func(o *Node) bool { return o != n && !n.replicates(o) }) {
			s.oracle.powerCut() // the last Primary may be the only one to have what it answered
		}
	case t.Kind == replication.StTimedOut, t.Kind == replication.StConn && (state.Conn(t.To) == state.ProtocolError || strings.Contains(t.Why, "does not get on")):
		s.failf("node %d: %s\n%s", n.ID, t.Why, s.Dump()) // the next try would hide it
	case t.Kind == replication.StCurrentUUID:
		s.descent.begun(n.volume(uint16(t.Vol)))
	}
	if s.Conf.Net.Protocol != replication.ProtocolC && t.Kind == replication.StDisk && state.Disk(t.From) == state.UpToDate && n.Core.Primary() {
		s.oracle.powerCut() // what was answered may be nowhere else
	}
}

// onlyPrimary checks that a node which has been promoted has no peer that another Primary writes to.
func (s *saga) onlyPrimary(n *Node) {
	joined := func(a, b *Node) bool {
		return a != b && a.Core != nil && b.Core != nil && !s.linkOf(a, b).dead() && a.replicates(b) && b.replicates(a)
	}
	for _, o := range s.inUse() {
		if o != n && !s.migrating && o.open() && slices.ContainsFunc(s.Nodes, func(x *Node) bool { return joined(n, x) && joined(x, o) }) {
			s.failf("nodes %d and %d are Primary in one cluster\n%s", n.ID, o.ID, s.Dump())
		}
	}
}

// replicates tells whether a node knows the role of another, as it does while they are connected.
func (n *Node) replicates(o *Node) bool {
	return slices.ContainsFunc(n.Core.Status().Conns, func(c replication.ConnStatus) bool { return c.Peer == o.ID && c.Role != state.RoleUnknown })
}
