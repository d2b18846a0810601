package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

func twoPrimaries(s *stage) { s.Conf.Net.TwoPrimaries = true }

// migrations are clusters in which the nodes from and to are both Primary.
var migrations = []struct {
	name     string
	nodes    int
	clients  setup
	from, to int
}{
	{"two clients, two servers", 4, clients(nC, nD), nC, nD},
	{"two clients, one server", 3, clients(nB, nC), nC, nB},
	{"from one of two servers", 3, clients(nC), nA, nC},
	{"from one of three servers", 4, clients(nD), nA, nD},
	{"to one of two servers", 3, clients(nC), nC, nA},
	{"among four servers", 4, clients(), nA, nB},
}

// eachMigration plays a story in the middle of each.
func eachMigration(t *testing.T, story func(s *stage, from, to int), setups ...setup) {
	for _, c := range migrations {
		t.Run(c.name, func(t *testing.T) {
			play(t, c.nodes, func(s *stage) {
				s.primary(c.from)
				s.write(c.from, 0, 2)
				s.primary(c.to)
				s.write(c.to, 2, 2)
				story(s, c.from, c.to)
			}, append(setups, c.clients, twoPrimaries)...)
		})
	}
}

// A host dies in the middle of a live migration: the applications of the other one go on.
func TestOneOfTwoPrimariesDies(t *testing.T) {
	for name, c := range map[string]struct {
		writing, silently bool
		setups            []setup
	}{
		"at rest":     {},
		"writing":     {writing: true},
		"silently":    {writing: true, silently: true},
		"with quorum": {writing: true, silently: true, setups: []setup{majority}},
	} {
		t.Run(name, func(t *testing.T) {
			eachMigration(t, func(s *stage, from, to int) {
				s.rewrites(to, 100, 15*Second)
				if c.writing {
					s.rewrites(from, 200, 5e6)
				}
				s.Run(s.rng.Between(1e6, 5e6))
				s.Nodes[from].Kill(c.silently)
				s.Run(16 * Second)
				s.write(to, 4, 2)
			}, c.setups...)
		})
	}
}

// Two Primaries without disks lose each other, and not their servers: the one with the lower node-id goes on.
func TestTwoClientsPart(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nC)
		s.primary(nD)
		s.rewrites(nC, 100, 15*Second)
		s.write(nD, 0, 2)
		s.cut(nC, nD)
		s.Run(Second)
		s.cantWrite(nD)
		s.Run(16 * Second)
		s.write(nC, 4, 2)
		s.do(nD, deposing)
	}, clients(nC, nD), twoPrimaries)
}

// They meet again before either gives up.
func TestTwoClientsMeetAgain(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nC)
		s.primary(nD)
		s.rewrites(nC, 100, 15*Second)
		s.rewrites(nD, 200, 15*Second)
		s.Run(s.rng.Between(1e6, 5e6))
		s.link(nC, nD).Reset()
		s.Run(16 * Second)
		s.write(nC, 0, 2)
		s.write(nD, 2, 2)
	}, clients(nC, nD), twoPrimaries)
}

// A Primary without a disk loses one that has a disk, and not the other server: the one with the disk goes on.
func TestClientPartsFromSecondPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nC)
		s.rewrites(nA, 100, 15*Second)
		s.write(nC, 0, 2)
		s.cut(nA, nC)
		s.Run(Second)
		s.cantWrite(nC)
		s.Run(16 * Second)
		s.are(state.UpToDate, nA, nB)
		s.do(nC, deposing)
	}, clients(nC), twoPrimaries)
}

// rewrites has a node write four blocks of its own again and again, without a pause at first.
func (s *stage) rewrites(n, first int, lasts int64) {
	begin, life := s.now, s.Nodes[n].life
	for b := range 4 {
		var next func()
		next = func() {
			if s.now > begin+lasts || s.Nodes[n].life != life {
				return
			}
			s.submit(n, replication.OpWrite, first+b).then = func(op *operation) {
				s.expect(op.Errno == 0 || s.Nodes[n].life != life, "%v: errno %d", op.op, op.Errno)
				s.after(max(s.now-begin-15e6, 0)/5, next)
			}
		}
		next()
	}
}
