package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
)

// promise is what DRBD's guide says of a setting: with so many disks of all in reach, its own among
// them, a node with a disk has quorum.
type promise struct {
	name       string
	opts       replication.QuorumOpts
	tiebreaker bool // the last node has no disk
	has        func(reached, all int) bool
}

var promises = []promise{
	{"majority", replication.QuorumOpts{Nodes: replication.QuorumMajority}, false, func(r, all int) bool { return 2*r > all }},
	{"all", replication.QuorumOpts{Nodes: replication.QuorumAll}, false, func(r, all int) bool { return r == all }},
	{"three", replication.QuorumOpts{Nodes: 3}, false, func(r, _ int) bool { return r >= 3 }},
	{"tie-breaker", replication.QuorumOpts{Nodes: replication.QuorumMajority}, true, func(r, all int) bool { return 2*r > all }},
}

// Each failure of one node or link, and each of two at once. A Primary writes if, and only if, it has quorum.
//
//urbd:long .*-5
func TestQuorumAfterEachFailure(t *testing.T) {
	for _, p := range promises {
		for n := 3; n <= 5; n++ {
			t.Run(fmt.Sprint(p.name, "-", n), func(t *testing.T) { p.enumerate(t, n) })
		}
	}
}

func (p promise) enumerate(t *testing.T, n int) {
	var failures [][2]int // a node, if both are the same
	for a := range n {
		for b := a; b < n; b++ {
			failures = append(failures, [2]int{a, b})
		}
	}
	for i, first := range failures {
		for _, second := range failures[i:] {
			play(t, n, func(s *stage) { p.failTwice(s, first, second) }, func(s *stage) {
				s.Conf.Res.Quorum = p.opts
				if p.tiebreaker {
					clients(n - 1)(s)
				}
			})
		}
	}
}

func (p promise) failTwice(s *stage, failures ...[2]int) {
	s.primary(nA)
	s.write(nA, 0, 1)
	for _, f := range failures {
		if f[0] == f[1] {
			s.kill(f[0])
		} else {
			s.link(f[0], f[1]).Cut()
			s.link(f[0], f[1]).Reset()
		}
	}
	s.Run(6 * Second)
	var have []int
	for a, n := range s.Nodes {
		if n.Core == nil || s.client(n) {
			continue
		}
		d, _ := s.vol(a).status()
		s.expect(d.NoQuorum != p.holds(s, a), "failures %v: node %d: quorum %v", failures, a, !d.NoQuorum)
		if !d.NoQuorum {
			have = append(have, a)
		}
	}
	switch {
	case slices.Contains(have, nA):
		s.write(nA, 1, 1)
	case s.Nodes[nA].Core != nil:
		s.cantWrite(nA)
	case len(have) > 0:
		s.use(have[0], 1, 1)
	}
}

func (p promise) holds(s *stage, a int) bool {
	reached, all, tiebreaker := 0, 0, false
	for b, o := range s.Nodes {
		there := o.Core != nil && (a == b || !s.link(a, b).dead())
		if s.client(o) {
			tiebreaker = there
		} else {
			all++
			if there {
				reached++
			}
		}
	}
	return p.has(reached, all) || tiebreaker && 2*reached == all
}
