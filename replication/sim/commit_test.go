package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// hardware has fixed delays, in ns. A write with FUA takes as long as a write and a flush.
type hardware struct{ trip, write, flush int64 }

// use gives the delays to all disks and links. The result counts the flushes and the writes with FUA of each disk.
func (h hardware) use(s *stage) (flushes []int) {
	flushes = make([]int, len(s.Nodes))
	for _, l := range s.links {
		l.Min, l.Max = h.trip/2, h.trip/2
	}
	for i := range s.Nodes {
		s.vol(i).disk.takes = func(io *replication.DiskIO) (ns int64) {
			if io.Op != replication.OpFlush {
				ns = h.write
			}
			if io.Op == replication.OpFlush || io.FUA {
				ns += h.flush
				flushes[i]++
			}
			return ns
		}
	}
	return flushes
}

// application makes the requests of its steps in turn, each when the last one is answered: w is a write, F a write with
// FUA, and f a flush. It counts how often it has got through them.
type application struct {
	commits int
	stops   bool
}

func (s *stage) runs(n, block int, steps string) *application {
	a := &application{}
	var do func(i int)
	do = func(i int) {
		if i == len(steps) {
			i, a.commits = 0, a.commits+1
		}
		next := func(*operation) { s.after(0, func() { do(i + 1) }) }
		switch {
		case a.stops:
		case steps[i] == 'f':
			s.vol(n).Submit(replication.OpFlush, 0, 0, false, next)
		default:
			s.vol(n).Submit(replication.OpWrite, unit.Sector(block*unit.SectorsPerBit), 1, steps[i] == 'F', next)
		}
	}
	do(0)
	return a
}

// commitTakes returns the average time of a commit, after the Primary has had time to learn the application's ways.
func (s *stage) commitTakes(a *application) int64 {
	const commits = 20
	var began int64
	for range 2 {
		began = s.now
		had := a.commits
		s.Wait(60*Second, "commits", func() bool { return a.commits == had+commits })
	}
	return (s.now - began) / commits
}

// A commit waits for the link and the disks no more often than with DRBD. There each write takes a round trip, and waits
// for the peer to flush the write before it. Where a flush takes longer than a round trip, it waits for fewer flushes.
func TestWaitsOfCommits(t *testing.T) {
	far, spinning := hardware{40 * millisecond, millisecond, 4 * millisecond}, hardware{millisecond, millisecond, 20 * millisecond}
	for name, c := range map[string]struct {
		hardware
		steps                  string
		beside                 []string
		setup                  setup
		trips, writes, flushes int64
	}{
		"alone":                    {far, "wf", nil, clients(), 1, 1, 1},
		"beside a writer":          {far, "wf", []string{"w"}, clients(), 1, 1, 1},
		"beside twelve":            {far, "wf", []string{"w", "w", "w", "w", "w", "w", "w", "w", "w", "w", "w", "w"}, clients(), 1, 1, 1},
		"beside other commits":     {far, "wf", []string{"wwf", "wf", "wwfF"}, clients(), 1, 1, 1},
		"fsync of ext4":            {far, "wwfF", nil, clients(), 3, 3, 3},
		"without a disk":           {far, "wf", []string{"w"}, clients(nB), 1, 1, 1},
		"no cache":                 {far, "wf", []string{"w"}, noCaches, 1, 1, 0},
		"slow flush":               {spinning, "wf", nil, clients(), 1, 1, 1},
		"slow flush, fsync":        {spinning, "wwfF", nil, clients(), 4, 3, 2},
		"slow flush, eight writes": {spinning, "wwwwwwwwf", nil, clients(), 9, 8, 1},
		// A flush waits for the one that is under way, and then shares the next.
		"slow flush, many commits": {spinning, "wwwf", []string{"wwwf", "wwwwf", "wwwwwf", "wwwwwwf", "wwwwwwwf"}, clients(), 4, 3, 2},
	} {
		for nodes := 2; nodes <= 3; nodes++ {
			t.Run(fmt.Sprint(name, ", ", nodes), func(t *testing.T) {
				play(t, nodes, func(s *stage) {
					s.primary(nB)
					c.use(s)
					all := []*application{s.runs(nB, 0, c.steps)}
					for i, steps := range c.beside {
						s.Run(c.trip / 13)
						all = append(all, s.runs(nB, 1+i, steps))
					}
					slack := c.flush / 4 // Now and then a write tries FUA.
					took, most := s.commitTakes(all[0]), c.trips*c.trip+c.writes*c.write+c.flushes*c.flush+slack
					s.expect(took <= most, "a commit takes %d ns, and not at most %d", took, most)
					for _, a := range all {
						a.stops = true
					}
				}, c.setup)
			})
		}
	}
}

// What was learnt of disks and links does not outlast them.
func TestCommitsFollowTheHardware(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		far, near := hardware{40 * millisecond, millisecond, 4 * millisecond}, hardware{millisecond, millisecond, 4 * millisecond}
		far.use(s)
		a := s.runs(nA, 0, "wwwf")
		s.commitTakes(a)
		near.use(s)
		s.Run(6 * Second)
		s.expect(s.commitTakes(a) < 12*millisecond, "writes get FUA although the peer is near")
		far.use(s)
		s.commitTakes(a)
		s.expect(s.commitTakes(a) < 140*millisecond, "flushes wait for a peer that is far")
		a.stops = true
	})
}

// Under protocols A and B the peer flushes when the application asks for an order, and otherwise ten times a second.
func TestFlushesOfAnAsynchronousPeer(t *testing.T) {
	protocolB := func(s *stage) { s.Conf.Net.Protocol = replication.ProtocolB }
	pullsAhead := func(s *stage) {
		async(s)
		s.Conf.Net.OnCongestion, s.Conf.Net.CongFill = replication.OCPullAhead, 256
	}
	for name, c := range map[string]struct {
		steps       string
		setup       setup
		least, most int
	}{
		"A":               {"w", async, 1, 4},
		"B":               {"w", protocolB, 1, 5},
		"with flushes":    {"wwwwwwwwwwf", async, 30, 34},
		"with FUA":        {"wwwwwwwwwF", async, 60, 70},
		"with pull-ahead": {"w", pullsAhead, 1, 40},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.primary(nA)
				flushes := hardware{millisecond / 5, millisecond, millisecond}.use(s)
				had := s.vol(nB).n.Core.Status().Devices[0].Written
				a := s.runs(nA, 0, c.steps)
				s.Wait(Second, "300 writes", func() bool { return s.vol(nB).n.Core.Status().Devices[0].Written >= had+300 })
				a.stops = true
				s.Run(Second)
				s.expect(c.least <= flushes[nB] && flushes[nB] <= c.most, "the peer has flushed %d times", flushes[nB])
				s.never("Ahead")
			}, c.setup)
		})
	}
}
