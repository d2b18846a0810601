package sim

import (
	"slices"

	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// This file checks guarantee FaultIsolation in runs with Options.Sick. One node gets a fault that stays, and the
// healthy majority has to write meanwhile, also after it has lost its Primary.
//
// The fault lasts 40 seconds, and a write is due within seven. The Primary's own disk hangs only in scenarios, because the
// simulator's shell cannot give a disk up.

const (
	sicknessLasts = 40 * Second
	longestStall  = 7 * Second // The healthy nodes have to write again within this time.
)

// A sickness is a fault of the node x that lasts. p is the Primary.
type sickness struct {
	name          string
	mayHitPrimary bool
	begin         func(s *clusterRun, x, p *Node)
}

var sicknesses = []sickness{
	{"a disk hangs", false, func(s *clusterRun, x, _ *Node) { x.vols[s.dice.Intn(len(x.vols))].disk.stick(sicknessLasts) }},
	{"a daemon is paused", false, func(_ *clusterRun, x, _ *Node) { x.Pause(sicknessLasts) }},
	{"a node's packets do not reach the Primary", false, func(s *clusterRun, x, p *Node) { s.linkOf(x, p).CutTo(p) }},
	{"the Primary's packets do not reach a node", false, func(s *clusterRun, x, p *Node) { s.linkOf(x, p).CutTo(x) }},
	{"votes hang", true, func(s *clusterRun, x, _ *Node) {
		for _, v := range x.vols {
			v.vote.stuck = s.now + sicknessLasts
		}
	}},
	{"votes cannot be stored", true, func(s *clusterRun, x, _ *Node) {
		for _, v := range x.vols {
			v.vote.broken = true
			s.after(sicknessLasts, func() { v.vote.broken = false })
		}
	}},
}

// equipForSickness chooses the options under which guarantee FaultIsolation has its times.
func equipForSickness(conf *PairConfig) {
	conf.Net.PingInt, conf.Res.Quorum.Redundancy = replication.DefaultNetConf().PingInt, 0
}

// sickChapter begins with a whole cluster, and ends with one.
func (s *clusterRun) sickChapter() {
	if s.dice.Chance(0.25) {
		s.lateErrorChapter()
		return
	}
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

// lateErrorChapter gives one disk a bad sector that takes long to fail. Applications have to go on, and the sector has to be
// repaired. The shell of the simulator cannot give a disk up, so only a Secondary's disk blocks while it retries.
func (s *clusterRun) lateErrorChapter() {
	const around, repairedWithin = 256, 30 * 60 * Second // A peer that was dropped often rests for minutes.
	p, x := s.writesSoon(s.Nodes, "a whole cluster"), s.anyNode()
	healthy := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *Node) bool { return n == x })
	if s.client(x) || !slices.ContainsFunc(healthy, func(n *Node) bool { return !s.client(n) }) {
		return
	}
	vol, at := s.dice.Intn(len(x.vols)), unit.Sector(s.dice.Between(unit.SectorsPerBit, int64(s.Conf.Sectors)-1))
	d, from := x.vols[vol].disk, at/around*around
	d.unreadable, d.retries = append(d.unreadable, sectorRange{at, at + 1}), s.dice.Between(2*Second, 30*Second)
	d.retryBlocks = x != p && s.areMajority(healthy) && s.dice.Chance(0.5)
	s.tracef("sickness: sector %d of n%d fails after %d ms, and blocks the disk: %v", at, x.ID, d.retries/1e6, d.retryBlocks)
	limit := int64(longestStall)
	if d.retryBlocks { // The disk makes progress between two retries, and a write has up to three steps on it for each volume.
		limit *= 3 * int64(len(x.vols))
	}
	scrub, isBusy := &job{isDone: true}, s.dice.Chance(0.7)
	for end := s.now + repairedWithin; len(d.unreadable) > 0 || !scrub.isDone; s.Run(s.dice.Between(Second, 5*Second)) {
		if s.now > end {
			s.failf("a sector of node %d that is slow to fail is not repaired\n%s", x.ID, s.Dump())
		}
		if scrub.isDone {
			scrub = p.vols[vol].scrub(repair.Range{Offset: from.Bytes(), Bytes: uint32(min(around, s.Conf.Sectors-from).Bytes())}, onlyUnreadable)
		}
		if isBusy {
			s.writesWithin(limit, []*Node{p}, "a bad sector is slow to fail")
		}
	}
	s.Cover["a sector that is slow to fail is repaired"]++
	s.Run(max(d.stuck-s.now, 0) + d.retries)
	d.retries = 0
	s.repair()
	s.resumePromise()
}

// areMajority reports whether some nodes have most of the disks, or half of them and all tie-breakers.
func (s *clusterRun) areMajority(some []*Node) bool {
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

// writesSoon fails the run unless one of the nodes has written to each volume within longestStall, and returns that
// node. If none of them is Primary, one of them tries to be promoted again and again.
func (s *clusterRun) writesSoon(among []*Node, while string) *Node {
	return s.writesWithin(longestStall, among, while)
}

func (s *clusterRun) writesWithin(limit int64, among []*Node, while string) *Node {
	n, end := among[s.dice.Intn(len(among))], s.now+limit
	if i := slices.IndexFunc(among, func(n *Node) bool { return n.Core.Primary() }); i >= 0 {
		n = among[i]
	}
	for left := n.vols; len(left) > 0; s.Run(Second / 20) {
		if s.now > end {
			s.failf("node %d has not written within %d s: %s\n%s", n.ID, limit/Second, while, s.Dump())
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
