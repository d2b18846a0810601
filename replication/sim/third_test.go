package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// share has nC and nD write as a cluster file system does: each block by either, and by one at a time.
// Half of the writes go to a few blocks, and some links are slow. It returns what ends that.
func (s *stage) share() (stop func()) {
	const writers = 6
	s.primary(nC)
	s.primary(nD)
	for _, l := range []*link{s.link(nA, nB), s.link(nA, nC), s.link(nA, nD), s.link(nB, nC), s.link(nB, nD), s.link(nC, nD)} {
		l.Max = max(l.Max, []int64{0, 5e6, 40e6}[s.rng.Intn(3)])
	}
	stopped, busy := false, writers
	for w := range writers {
		var next func()
		next = func() {
			if stopped {
				busy--
				return
			}
			block := w + writers*s.rng.Intn([]int{2, allBlocks / writers}[s.rng.Intn(2)])
			s.submit(nC+s.rng.Intn(2), replication.OpWrite, block).then = func(op *operation) {
				s.expect(op.Errno == 0, "%v: errno %d", op.op, op.Errno)
				s.after(s.rng.Between(0, []int64{1e6, 60e6}[s.rng.Intn(2)]), next)
			}
		}
		next()
	}
	return func() {
		stopped = true
		s.await("answers", func() bool { return busy == 0 })
	}
}

// sharers are what the two Primaries may be.
var sharers = map[string]setup{
	"servers": clients(), "a server and a client": clients(nD), "clients": clients(nC, nD), "a client and a server": clients(nC),
}

// setbacks leave nB without some data.
var setbacks = map[string]func(s *stage){
	"killed": func(s *stage) {
		s.Nodes[nB].Kill(s.rng.Chance(0.5))
		s.Run(s.rng.Between(0, Second))
		s.start(nB)
	},
	"cut off": func(s *stage) {
		s.cut(nB, nA, nC, nD)
		for i, first := 0, s.rng.Intn(3); i < 3; i++ {
			s.heal(nB, []int{nA, nC, nD}[(first+i)%3])
		}
	},
	"cut off from a Primary": func(s *stage) {
		from := nC + s.rng.Intn(2)
		s.cut(nB, from)
		s.heal(nB, from)
	},
	"invalidated": func(s *stage) { s.Try(s.Nodes[nB], command{Kind: replication.CmdInvalidate}) },
}

// A third node that lacks data gets them while two Primaries write, also if it is rolled back again meanwhile.
// From the moment at which it is UpToDate it has each write that was answered.
func TestThirdNodeBesideTwoPrimaries(t *testing.T) {
	for kind, diskless := range sharers {
		for name, setback := range setbacks {
			t.Run(kind+", "+name, func(t *testing.T) {
				play(t, 4, func(s *stage) {
					stop := s.share()
					for range 1 + s.rng.Intn(3) {
						s.Run(s.rng.Between(0, 500e6))
						setback(s)
					}
					s.await("the end of the resync", func() bool {
						return s.vol(nB).Disk() == state.UpToDate && min(s.peer(nC, nB).Disk, s.peer(nD, nB).Disk) != state.DUnknown &&
							s.conn(nB, nC).Role == state.Primary && s.conn(nB, nD).Role == state.Primary
					})
					for range 20 {
						if s.vol(nB).Disk() == state.UpToDate {
							s.oracle.check(s.World, 0, s.vol(nB).disk.now.data, "the third node")
						}
						s.Run(5e6)
					}
					s.are(state.UpToDate, nB)
					stop()
					isSettled := func() bool { return s.Quiet() && s.InSync() && s.idle() }
					if !s.within(30*Second, isSettled) { // Beside another Primary, a Primary keeps some bits until a demotion (rule DualPrimaryData).
						s.expect(slices.Equal(s.vol(nA).disk.now.data, s.vol(nB).disk.now.data), "the disks differ")
						s.secondary(nC)
					}
					s.await("equal disks", isSettled)
					s.CheckSettled()
				}, diskless, twoPrimaries)
			})
		}
	}
}

// One of the two Primaries ends or dies at any moment of a third node's resync, or just after it.
func TestThirdNodeLosesOneOfTwo(t *testing.T) {
	for kind, diskless := range sharers {
		for name, end := range map[string]func(s *stage, n int){
			"ends": func(s *stage, n int) {
				s.Run(30e6)
				s.await("its answers", func() bool { return s.vol(n).Busy() == 0 })
				s.secondary(n)
			},
			"dies": func(s *stage, n int) { s.Nodes[n].Kill(s.rng.Chance(0.5)) },
		} {
			t.Run(kind+", "+name, func(t *testing.T) {
				play(t, 4, func(s *stage) {
					stop, gone := s.share(), nC+s.rng.Intn(2)
					s.cut(nB, nA, nC, nD)
					stop()
					s.heal(nB, nA, nC, nD)
					s.rewrites(nC+nD-gone, 100, 15*Second)
					s.within(s.rng.Between(0, 400e6), func() bool { return s.vol(nB).Disk() == state.UpToDate })
					s.rewrites(gone, 200, 30e6)
					s.Run(s.rng.Between(0, 60e6))
					end(s, gone)
					s.Run(30 * Second)
					s.are(state.UpToDate, nA, nB)
				}, diskless, twoPrimaries)
			})
		}
	}
}
