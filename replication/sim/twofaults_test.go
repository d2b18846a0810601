package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

func waitingForData(s *stage) { s.Conf.Res.OnNoData = replication.OnDSuspendIO }

// Two clients are Primary, and their only server goes and returns. Whichever meets it first, both go on.
func TestTwoClientsGetTheirServerBack(t *testing.T) {
	for name, c := range map[string]struct {
		planned bool
		late    []int
	}{
		"upgraded":              {planned: true},
		"upgraded, first late":  {planned: true, late: []int{nB}},
		"upgraded, second late": {planned: true, late: []int{nC}},
		"killed":                {},
		"killed, first late":    {late: []int{nB}},
		"killed, second late":   {late: []int{nC}},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nB)
				s.primary(nC)
				s.rewrites(nB, 100, 15*Second)
				s.rewrites(nC, 200, 15*Second)
				s.Run(s.rng.Between(1e6, 5e6))
				if c.planned {
					s.do(nA, command{Kind: replication.CmdHandOver})
				}
				s.kill(nA)
				s.Run(s.rng.Between(0, Second))
				s.cut(nA, c.late...)
				s.start(nA)
				s.Run(2 * Second)
				s.heal(nA, c.late...)
				s.Run(20 * Second)
				s.write(nB, 0, 2)
				s.write(nC, 2, 2)
				s.secondary(nB)
			}, clients(nB, nC), twoPrimaries, func(s *stage) {
				if !c.planned {
					waitingForData(s)
				}
			})
		})
	}
}

// A client is promoted while the first Primary begins a generation, which one server gets late.
func TestPromotionOvertakesGeneration(t *testing.T) {
	for name, diskless := range map[string]setup{"beside a client": clients(nC, nD), "beside a server": clients(nD)} {
		t.Run(name, func(t *testing.T) {
			play(t, 4, func(s *stage) {
				s.primary(nC)
				s.write(nC, 0, 1)
				for range 20 {
					promoted := s.Nodes[nD].Command(promotion)
					s.Run(s.rng.Between(0, 4e5))
					s.kill(nB)
					first := s.submit(nC, replication.OpWrite, 1)
					s.await("the promotion", func() bool { return promoted.Done })
					s.expect(promoted.OK(), "the promotion is refused")
					s.write(nD, 2, 1)
					s.ends(first, 0)
					s.secondary(nD)
					s.start(nB)
					s.await("equal disks", s.InSync)
				}
			}, diskless, twoPrimaries)
		})
	}
}

// outages take a server away for a moment; back brings it back.
var outages = map[string]func(s *stage, n int) (back func()){
	"killed": func(s *stage, n int) func() {
		s.kill(n)
		return func() { s.start(n) }
	},
	"upgraded": func(s *stage, n int) func() {
		s.do(n, command{Kind: replication.CmdHandOver})
		s.kill(n)
		return func() { s.start(n) }
	},
	"cut off": func(s *stage, n int) func() {
		links := []*link{s.link(n, nA+nB-n), s.link(n, nC), s.link(n, nD)}
		for _, l := range links {
			l.Cut()
			l.Reset()
		}
		return func() {
			for _, l := range links {
				l.Heal()
			}
		}
	},
}

// Both servers of two writing clients go, one after the other, and return in any order. No request fails.
func TestTwoClientsLoseBothServers(t *testing.T) {
	for one, first := range outages {
		for two, second := range outages {
			t.Run(one+", "+two, func(t *testing.T) {
				play(t, 4, func(s *stage) {
					pause := func() { s.Run(s.rng.Between(0, []int64{1e6, 20e6, 2 * Second}[s.rng.Between(0, 2)])) }
					s.primary(nC)
					s.primary(nD)
					s.rewrites(nC, 100, 10*Second)
					s.rewrites(nD, 200, 10*Second)
					s.Run(s.rng.Between(1e6, 5e6))
					backs := []func(){first(s, nA)}
					pause()
					backs = append(backs, second(s, nB))
					for i, from := 0, int(s.rng.Between(0, 1)); i < 2; i++ {
						pause()
						backs[from^i]()
					}
					s.Run(30 * Second)
					s.write(nC, 0, 2)
					s.write(nD, 2, 2)
					s.secondary(nC)
				}, clients(nC, nD), twoPrimaries, waitingForData)
			})
		}
	}
}

// A server dies, and one of two Primaries just after it. The other one goes on.
func TestPrimaryDiesAfterAServer(t *testing.T) {
	for name, c := range survivors {
		t.Run(name, func(t *testing.T) {
			play(t, 4, func(s *stage) {
				s.primary(c.from)
				s.primary(c.to)
				s.rewrites(c.from, 100, Second)
				s.rewrites(c.to, 200, 15*Second)
				s.Run(s.rng.Between(3e6, 6e6))
				s.kill(nB)
				s.Run(s.rng.Between(0, []int64{4e6, 12e6}[s.rng.Intn(2)]))
				s.Nodes[c.from].Kill(s.rng.Chance(0.5))
				s.Run(30 * Second)
				s.write(c.to, 0, 2)
			}, c.clients, twoPrimaries)
		})
	}
}

// Two Primaries lose quorum for the moment in which a third node is upgraded, and both go on.
func TestTwoPrimariesGetQuorumBack(t *testing.T) {
	for name, diskless := range map[string]setup{"servers": clients(), "a client": clients(nC), "clients": clients(nB, nC)} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nB)
				s.primary(nC)
				s.rewrites(nB, 100, 10*Second)
				s.rewrites(nC, 200, 10*Second)
				s.Run(s.rng.Between(1e6, 5e6))
				back := outages["upgraded"](s, nA)
				s.Run(s.rng.Between(0, Second))
				back()
				s.Run(30 * Second)
				s.write(nB, 0, 2)
				s.write(nC, 2, 2)
				s.secondary(nB)
			}, diskless, twoPrimaries, func(s *stage) { s.Conf.Res.Quorum.Nodes = replication.QuorumAll })
		})
	}
}

// survivors are which of two Primaries dies, and which have a disk.
var survivors = map[string]struct {
	clients  setup
	from, to int
}{
	"the first of two clients":  {clients(nC, nD), nC, nD},
	"the second of two clients": {clients(nC, nD), nD, nC},
	"a server beside a client":  {clients(nD), nC, nD},
	"a client beside a server":  {clients(nD), nD, nC},
	"one of four servers":       {clients(), nC, nD},
}

// One of two Primaries dies at any moment of a new generation, of which the other one or its server hears
// late or never. The other one goes on, at once or when the first is back.
//
//urbd:long
func TestPrimaryDiesInANewGeneration(t *testing.T) {
	for name, c := range survivors {
		for _, slow := range []struct{ server, other, between int64 }{{20e6, 0, 0}, {0, 20e6, 0}, {20e6, 20e6, 0}, {0, 20e6, 30e6}, {20e6, 0, 30e6}} {
			for _, after := range []int64{10e6, 45e6, 70e6} {
				t.Run(fmt.Sprintf("%s, %v, after %d ms", name, slow, after/1e6), func(t *testing.T) {
					play(t, 4, func(s *stage) {
						s.primary(c.from)
						s.primary(c.to)
						s.write(c.to, 0, 1)
						s.write(c.from, 1, 1)
						s.kill(nB)
						s.Run(Second)
						if s.rng.Chance(0.5) {
							s.write(c.to, 0, 1) // it needs no generation of its own any more
						}
						delay := func(l *link, by int64) { l.Min, l.Max = l.Min+by, l.Max+by }
						delay(s.link(c.from, nA), slow.server)
						delay(s.link(c.from, c.to), slow.other)
						delay(s.link(nA, c.to), slow.between)
						s.submit(c.from, replication.OpWrite, 2)
						s.Run(after)
						unaware := s.link(c.from, []int{nA, c.to}[s.rng.Intn(2)])
						unaware.Cut()
						unaware.Reset()
						s.Nodes[c.from].Kill(s.rng.Chance(0.3))
						if s.rng.Chance(0.7) {
							s.rewrites(c.to, 200, 15*Second)
						}
						s.Run(30 * Second)
						if s.rng.Chance(0.5) {
							unaware.Heal()
							s.start(c.from)
							s.Run(30 * Second)
						}
						s.write(c.to, 0, 2)
					}, c.clients, twoPrimaries)
				})
			}
		}
	}
}

// One of two Primaries loses a server at any moment of a new generation, and writes on. That server hears
// of the generation from the other nodes, and goes on to none in which a write was answered without it.
func TestServerLostInANewGeneration(t *testing.T) {
	for name, diskless := range sharers {
		for after := int64(-10e6); after < 90e6; after += 20e6 {
			t.Run(fmt.Sprintf("%s, after %d ms", name, after/1e6), func(t *testing.T) {
				play(t, 5, func(s *stage) {
					s.primary(nC)
					s.primary(nD)
					s.write(nD, 0, 1)
					s.write(nC, 1, 1)
					s.kill(nE)
					s.Run(Second)
					s.link(nC, nB).Min, s.link(nC, nB).Max = 20e6, 20e6
					s.after(10e6+after, func() {
						s.link(nC, nB).Cut()
						if s.rng.Chance(0.5) {
							s.link(nC, nB).Reset()
						}
					})
					s.Run(10e6)
					write := s.submit(nC, replication.OpWrite, 2)
					s.ends(write, 0)
					writer, _ := s.vol(nC).status()
					s.Run(100e6)
					server, _ := s.vol(nB).status()
					has := s.vol(nB).disk.now.data[write.sector] == write.valueOf(write.sector)
					s.expect(has || server.Disk <= state.Inconsistent || !uuid.Same(server.CurrentUUID, writer.ExposedUUID),
						"it is in the generation of a write that it lacks")
				}, diskless, twoPrimaries)
			})
		}
	}
}

// A client is told to leave a server when the other one has died unnoticed: it keeps the last one.
func TestClientKeepsItsLastServer(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 1)
		s.Nodes[nB].Kill(true)
		r := s.Try(s.Nodes[nC], command{Kind: replication.CmdDisconnect, Peer: nA})
		s.expect(r.Done && !r.OK(), "it leaves its last server")
		s.write(nC, 1, 1)
	}, clients(nC))
}
