package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// This file checks promise 5 in lives with Options.Sick. One node gets a fault that stays, and the healthy majority has
// to write meanwhile, also after it has lost its Primary.

const (
	sicknessLasts = 40 * Second
	longestStall  = 7 * Second // The healthy nodes have to write again within this time.
)

// A sickness is a fault of the node x that lasts. p is the Primary.
type sickness struct {
	name          string
	mayHitPrimary bool
	begin         func(s *saga, x, p *Node)
}

var sicknesses = []sickness{
	{"a disk hangs", false, func(s *saga, x, _ *Node) { x.vols[s.dice.Intn(len(x.vols))].disk.stick(sicknessLasts) }},
	{"a daemon is paused", false, func(_ *saga, x, _ *Node) { x.Pause(sicknessLasts) }},
	{"a node's packets do not reach the Primary", false, func(s *saga, x, p *Node) { s.linkOf(x, p).CutTo(p) }},
	{"the Primary's packets do not reach a node", false, func(s *saga, x, p *Node) { s.linkOf(x, p).CutTo(x) }},
	{"votes hang", true, func(s *saga, x, _ *Node) {
		for _, v := range x.vols {
			v.vote.stuck = s.now + sicknessLasts
		}
	}},
	{"votes cannot be stored", true, func(s *saga, x, _ *Node) {
		for _, v := range x.vols {
			v.vote.broken = true
			s.after(sicknessLasts, func() { v.vote.broken = false })
		}
	}},
}

// equipForSickness chooses the options under which promise 5 has its times.
func equipForSickness(conf *PairConfig) {
	conf.Net.PingInt, conf.Res.Quorum.Redundancy = replication.DefaultNetConf().PingInt, 0
}

// sickChapter begins with a whole cluster, and ends with one.
func (s *saga) sickChapter() {
	p, x, k := s.writesSoon(s.Nodes, "a whole cluster"), s.anyNode(), &sicknesses[s.dice.Intn(len(sicknesses))]
	for x == p && !k.mayHitPrimary {
		x = s.anyNode()
	}
	s.Run(s.dice.Between(0, 3*Second))
	s.applications()
	s.Run(s.dice.Between(0, 1e6))
	s.tracef("sickness: %s, n%d", k.name, x.ID)
	k.begin(s, x, p)
	end := s.now + sicknessLasts
	healthy := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *Node) bool { return n == x })
	if s.areMajority(healthy) && s.dice.Chance(0.7) {
		s.writesSoon([]*Node{p}, k.name)
		s.Cover["a write beside a sick node"]++
	}
	healthy = slices.DeleteFunc(healthy, func(n *Node) bool { return n == p })
	if s.areMajority(healthy) {
		s.applications()
		s.Run(s.dice.Between(0, 6*Second))
		s.isolate(p)
		p.Kill(true)
		s.writesSoon(healthy, k.name+", and the Primary is lost")
		s.Cover["a fail-over beside a sick node"]++
	}
	s.Run(max(end-s.now, 0))
	s.repair()
	s.resumePromise()
}

// areMajority reports whether some nodes have most of the disks, or half of them and all tie-breakers.
func (s *saga) areMajority(some []*Node) bool {
	disks, clients := 0, 0
	for _, n := range s.Nodes {
		switch isThere, isClient := slices.Contains(some, n), s.clients.Has(int(n.ID)); {
		case isClient && isThere:
			clients++
		case isClient:
			clients -= len(s.Nodes)
		case isThere:
			disks++
		default:
			disks--
		}
	}
	return disks > 0 || disks == 0 && clients > 0
}

// writesSoon fails the life unless one of the nodes has written to each volume within longestStall, and returns that
// node. If none of them is Primary, one of them tries to be promoted again and again.
func (s *saga) writesSoon(among []*Node, while string) *Node {
	n, end := among[s.dice.Intn(len(among))], s.now+longestStall
	if i := slices.IndexFunc(among, func(n *Node) bool { return n.Core.Primary() }); i >= 0 {
		n = among[i]
	}
	for left := n.vols; len(left) > 0; s.Run(Second / 20) {
		if s.now > end {
			s.failf("node %d has not written within %d s: %s\n%s", n.ID, longestStall/Second, while, s.Dump())
		}
		if !n.open() {
			s.promote(n)
		} else if op := left[0].Submit(replication.OpWrite, 0, unit.SectorsPerBit, false, nil); op != nil {
			if s.Until(end-s.now, func() bool { return op.Done }) && op.Errno == 0 {
				left = left[1:]
			}
		}
	}
	return n
}
