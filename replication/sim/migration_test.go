package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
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
	begin, incarnation := s.now, s.Nodes[n].incarnation
	for b := range 4 {
		var next func()
		next = func() {
			if s.now > begin+lasts || s.Nodes[n].incarnation != incarnation {
				return
			}
			s.submit(n, replication.OpWrite, first+b).then = func(op *operation) {
				s.expect(op.Errno == 0 || s.Nodes[n].incarnation != incarnation, "%v: errno %d", op.op, op.Errno)
				s.after(max(s.now-begin-15e6, 0)/5, next)
			}
		}
		next()
	}
}

// beginConflict has both Primaries write to overlapping ranges while the link between them stands still.
func (s *stage) beginConflict() (loser int, lost *operation) {
	s.primary(nA)
	s.primary(nB)
	s.write(nA, 20, 1)
	s.write(nB, 21, 1)
	loser, winner := nA, nB
	if s.Nodes[nA].peers[0].resolve {
		loser, winner = nB, nA
	}
	s.link(nA, nB).Cut()
	s.vol(winner).Submit(replication.OpWrite, 0, 16, false, nil)
	lost = s.vol(loser).Submit(replication.OpWrite, 8, 16, false, nil)
	s.Run(50e6)
	return loser, lost
}

// A write has lost a conflict and waits to be tried again when its Primary ends. The disks end up equal.
func TestLostConflictInACluster(t *testing.T) {
	for name, end := range map[string]command{"hand-over": {Kind: replication.CmdHandOver}, "forced demotion": deposing} {
		for layout, diskless := range map[string]setup{"three disks": clients(), "a tie-breaker": clients(nC)} {
			t.Run(name+", "+layout, func(t *testing.T) {
				play(t, 3, func(s *stage) {
					loser, _ := s.beginConflict()
					r := s.Nodes[loser].Command(end)
					s.submit(loser, replication.OpWrite, 8) // It comes too late, and blocks the door.
					s.link(nA, nB).Heal()
					s.Wait(60*Second, "the command is answered", func() bool { return r.Done })
					s.expect(s.Cover["sent P_RETRY_WRITE"] > 0, "there was no conflict")
					if end.Kind == replication.CmdHandOver {
						s.kill(loser)
					}
				}, diskless, twoPrimaries)
			})
		}
	}
}

// The same write fails before it is tried again, because its Primary has lost quorum. The disks end up equal.
func TestLostConflictFailsInACluster(t *testing.T) {
	for name, others := range map[string][]int{"alone": {nA, nB, nC}, "beside the winner": {nC}} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				loser, _ := s.beginConflict()
				s.Nodes[loser].Command(command{Kind: replication.CmdSuspendIO})
				s.link(nA, nB).Heal()
				s.Run(50e6)
				s.expect(s.Cover["sent P_RETRY_WRITE"] > 0, "there was no conflict")
				s.cut(loser, slices.DeleteFunc(slices.Clone(others), func(n int) bool { return n == loser })...)
				s.do(loser, command{Kind: replication.CmdResumeIO})
				s.Run(Second)
				s.secondary(loser)
			}, twoPrimaries, func(s *stage) { s.Conf.Res.Quorum.Nodes = replication.QuorumAll })
		})
	}
}

// The same write is tried again without quorum, so no generation begins for it. Quorum is back before it ends.
func TestWriteThatBeganWithoutQuorumFails(t *testing.T) {
	play(t, 3, func(s *stage) {
		loser, lost := s.beginConflict()
		winner := nA + nB - loser
		s.Nodes[loser].Command(command{Kind: replication.CmdSuspendIO})
		s.link(nA, nB).Heal()
		s.Run(Second)
		s.link(loser, nC).Cut()
		s.kill(winner)
		s.cut(loser, nC)
		s.Nodes[loser].Command(command{Kind: replication.CmdResumeIO})
		s.delaysOne(loser, replication.OpWrite, 30*Second, func() bool { return true })
		s.heal(loser, nC)
		s.ends(lost, errIO)
	}, twoPrimaries, majority)
}

// The source of a resync is one of two Primaries, and sends no write to the target while its handler runs. The other
// Primary writes a block, which does reach the target, and then the source writes that block again.
func TestSourceRewritesABlockDuringItsHandler(t *testing.T) {
	for _, pause := range []int64{0, Second / 2} { // The target hears who has the first write after the second, or before it.
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.primary(nB)
			s.kill(nC)
			s.write(nA, 0, 200)
			for _, n := range s.Nodes[:nC] {
				n.before, n.beforeAtLeast, n.beforeAtMost = &Rand{1}, 3*Second, 4*Second
			}
			s.start(nC)
			s.until("handler before-resync-source", func() {})
			s.Run(Second)
			source, other := nA, nB
			if s.peer(nC, nB).Repl == state.SyncTarget {
				source, other = nB, nA
			}
			s.link(other, nC).Min, s.link(other, nC).Max = 50e6, 60e6
			s.write(other, 0, 1)
			s.Run(pause)
			s.write(source, 0, 1)
			s.are(state.UpToDate, nC)
			s.secondary(nB)
		}, majority, twoPrimaries)
	}
}

// The first Primary has left B behind, and B has not noticed yet. The second Primary must not read from B.
func TestSecondPrimaryAvoidsADiskLeftBehind(t *testing.T) {
	for name, from := range map[string]int{"from a client": nC, "from a server": nA} {
		t.Run(name, func(t *testing.T) {
			play(t, 4, func(s *stage) {
				s.primary(from)
				s.write(from, 0, 1)
				s.link(from, nB).loseAt(s.Nodes[from])
				s.write(from, 0, 1)
				s.primary(nD)
				s.expect(s.conn(nB, from).State == state.Connected, "B has noticed the loss too early")
				for range 4 { // The disks take turns, and the oracle checks the data.
					s.ends(s.submit(nD, replication.OpRead, 0), 0)
				}
				s.expect(s.vol(nB).Disk() != state.UpToDate, "B is UpToDate without an answered write")
				s.Run(30 * Second)
				s.secondary(from)
			}, clients(nC, nD), majority, twoPrimaries, longPingTimeout)
		})
	}
}

// D is promoted at each step of the generation that leaves B behind, and B hears the record late.
func TestSecondPrimaryJoinsWhileADiskIsLeftBehind(t *testing.T) {
	for _, from := range []int{nC, nA} {
		for delay := int64(0); delay < 10e6; delay += 1e6 {
			play(t, 4, func(s *stage) {
				s.primary(from)
				s.write(from, 0, 1)
				s.link(from, nB).loseAt(s.Nodes[from])
				s.Run(Second)
				write := s.submit(from, replication.OpWrite, 0)
				s.vol(nA).meta.stick(delay)
				promoted := s.Nodes[nD].Command(promotion)
				for _, n := range []int{nA, nC, nD} {
					if n != from {
						s.stall(s.Nodes[n], s.Nodes[nB], wire.Control, Second)
					}
				}
				s.await("the promotion", func() bool { return promoted.Done })
				s.ends(write, 0)
				for range 4 {
					s.ends(s.submit(nD, replication.OpRead, 0), 0)
				}
				s.Run(30 * Second)
				s.secondary(from)
			}, clients(nC, nD), majority, twoPrimaries, longPingTimeout)
		}
	}
}

// One of two Primaries loses its majority while it begins a generation, and stays connected to the other one.
func TestPrimaryGoesOnBesideAPartnerWithoutQuorum(t *testing.T) {
	for name, weak := range map[string]int{"the owner": nA, "the second": nB} {
		for _, delay := range []int64{0, 1e6, 2e6, 4e6} {
			t.Run(fmt.Sprintf("%s after %d ms", name, delay/1e6), func(t *testing.T) {
				play(t, 5, func(s *stage) {
					s.primary(nA)
					s.primary(nB)
					s.write(nB, 0, 1)
					lose := func(n int) { s.link(weak, n).Cut(); s.link(weak, n).loseAt(s.Nodes[weak]) }
					lose(2)
					s.submit(weak, replication.OpWrite, 0)
					s.Run(delay)
					lose(3)
					lose(4)
					s.Run(30 * Second)
					s.write(nA+nB-weak, 1, 1)
					s.do(weak, deposing)
				}, majority, twoPrimaries)
			})
		}
	}
}

// In this run only the old Primary flushes after a write of the new one, which then loses that write in a power cut.
// Guarantee NoLoss allows that, because a flush covers only the writes of its own node.
func TestRunWithAFlushOnTheOtherPrimary(t *testing.T) {
	if l := RunCluster(Options{Seed: 95310641, Skewed: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// A begins a generation, stores it, and detaches its disk. The disk of the second Primary B then fails to store that
// generation. A withdraws it, because no disk in reach has it, while the record confirms it on B's word. A's disk is now
// the only current one, so A has to take it back.
func TestRecordConfirmsAWithdrawnGeneration(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nB)
		s.write(nA, 0, 1)
		s.cut(nC, nA, nB)
		write := s.submit(nA, replication.OpWrite, 1)
		s.until("n0 uuid", func() {
			s.vol(nB).disk.stick(Second / 2)
			s.vol(nB).disk.MetaErrors = 1
		})
		s.Run(Second / 10)
		s.stall(s.Nodes[nA], s.Nodes[nB], wire.Data, Second) // B still counts on A's disk when its own fails.
		s.Nodes[nA].Command(command{Kind: replication.CmdDetach, Force: true})
		s.are(state.Diskless, nA, nB)
		s.vol(nB).disk.endErrors()
		s.do(nB, deposing)
		s.healAll()
		s.Run(15 * Second)
		s.attachAll()
		s.ends(write, 0)
	}, suspending, twoPrimaries)
}

func TestRunWithAWithdrawnGenerationThatIsConfirmed(t *testing.T) {
	if l := RunCluster(Options{Seed: 97530692, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// A begins a generation and is demoted. The client C has followed into that generation, but its vote on the demotion
// overtakes the status report that says so. A has the only good disk, and has to go on following C.
func TestDemotedPrimaryIsAheadOfItsPartnersReport(t *testing.T) {
	for name, quorum := range map[string]setup{"record": suspending, "no record": func(*stage) {}} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.primary(nC)
				s.write(nC, 0, 1)
				s.cut(nB, nA, nC)
				s.write(nC, 1, 1)
				write := s.submit(nA, replication.OpWrite, 2)
				s.until("n0 uuid", func() { s.stall(s.Nodes[nC], s.Nodes[nA], wire.Data, Second) })
				s.ends(write, 0)
				const doubt = "n0 disk v0 c-1: UpToDate ->"
				s.cues[doubt] = func() { s.failf("A has ceased to follow, so a write of C could make it Inconsistent") }
				s.secondary(nA)
				s.write(nC, 3, 1)
				delete(s.cues, doubt)
			}, quorum, twoPrimaries, clients(nC))
		})
	}
}

func TestRunWithAVoteThatOvertakesAReport(t *testing.T) {
	if l := RunCluster(Options{Seed: 98020359, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
