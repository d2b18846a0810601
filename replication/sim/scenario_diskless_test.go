package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

func TestScenario_allow_remote_read(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.do(nA, detaching)
		s.ends(s.submit(nA, replication.OpWrite, 0), 0)
		s.ends(s.submit(nA, replication.OpRead, 0), errIO)
	}, func(s *stage) { s.Conf.Net.NoRemoteRead = true })
}

// A client's reads are spread over its servers; those of a node with a disk as read-balancing says.
func TestReadsAreSpread(t *testing.T) {
	for _, c := range []struct {
		reader    int
		balancing uint8
		want      [3]uint64 // of 32 blocks, by node
	}{{nC, 0, [3]uint64{16, 16}}, {nA, 0, [3]uint64{}}, {nA, 1, [3]uint64{nB: 32}}, {nA, 2, [3]uint64{nB: 16}}, {nA, 5, [3]uint64{nB: 16}}, {nA, 7, [3]uint64{}}} {
		play(t, 3, func(s *stage) {
			s.primary(c.reader)
			for b := range 32 {
				s.ends(s.submit(c.reader, replication.OpRead, b), 0)
			}
			for n, want := range c.want {
				s.expect(n == c.reader || s.peer(c.reader, n).Received == want*unit.SectorsPerBit, "%+v: not so from node %d", c, n)
			}
		}, clients(nC), func(s *stage) { s.Conf.Disk.ReadBalancing = c.balancing })
	}
}

// All servers but one go and come back, in every order, while a client works.
func TestScenario_diskless(t *testing.T) {
	for _, gone := range [][]int{{nA, nB}, {nB, nA}, {nA, nC}, {nC, nA}, {nB, nC}, {nC, nB}} {
		for _, back := range [][]int{gone, {gone[1], gone[0]}} {
			play(t, 4, func(s *stage) {
				s.primary(nD)
				for _, n := range gone {
					s.cues[fmt.Sprintf("n%d <- n3 P_DATA_REQUEST", n)] = func() { s.after(0, func() { s.kill(n) }) }
					s.busy(nD, func() bool { return s.peer(nD, n).Repl == state.Off })
				}
				for _, n := range back {
					s.start(n)
					s.busy(nD, func() bool { return s.peer(nD, n).Disk == state.UpToDate })
				}
			}, clients(nD))
		}
	}
}

func TestScenario_diskless_connect_older(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.cut(nB, nA, nC)
		s.write(nC, 0, 3)
		s.heal(nB, nC)
		s.are(state.Outdated, nB)
		s.write(nC, 3, 2)
		s.gets(nB, 5, func() { s.heal(nB, nA) })
	}, clients(nC))
}

func TestScenario_diskless_primary_lost_peer_same_uuid(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.use(nD, 0, 1)
		s.cut(nC, nA, nB, nD)
		s.kill(nD)
		s.start(nD)
		s.heal(nD, nA, nB)
		s.use(nD, 1, 2)
		s.expect(s.vol(nA).gen() != s.vol(nC).gen(), "no generation was begun")
		s.gets(nC, 2, s.endFaults)
	}, clients(nD))
}

func TestScenario_diskless_primary_resync_absent_peer(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nB, nA, nC)
		s.primary(nC)
		s.write(nC, 0, 7)
		s.gets(nB, 7, func() { s.heal(nB, nA, nC) })
	}, clients(nC))
}

func TestScenario_diskless_primary_split_brain(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 1)
		s.cut(nB, nA, nC)
		s.use(nC, 0, 1)
		s.link(nA, nB).Heal()
		s.await("the first Primary refuses the other's data", func() bool { return s.conn(nB, nA).State == state.StandAlone })
		s.cantWrite(nB)
		s.secondary(nB)
	}, clients(nB, nC))
}

func TestScenario_diskless_primary_uuid_bump(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.do(nA, command{Kind: replication.CmdNewCurrentUUID, ClearBitmap: true})
		s.endFaults()
		s.beginsOneGeneration(nB)
	}, clients(nB), unused)
}

func TestScenario_diskless_primary_uuid_bump_diskless_peer(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.kill(nC)
		s.beginsOneGeneration(nB)
	}, clients(nB, nC))
}

func (s *stage) beginsOneGeneration(n int) {
	before := s.vol(nA).gen()
	s.primary(n)
	s.write(n, 0, 1)
	first := s.vol(nA).gen()
	s.write(n, 1, 5)
	s.expect(first != before && s.vol(nA).gen() == first, "generations %x, %x, %x", before, first, s.vol(nA).gen())
}

func TestScenario_uuid_detach_resync(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 1)
		gen := s.vol(nA).gen()
		s.do(nB, detaching)
		s.write(nC, 1, 1)
		s.expect(s.vol(nA).gen() != gen, "no generation was begun")
	}, clients(nC))
}

func TestScenario_uuid_disconnect_resync(t *testing.T) {
	for _, force := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.primary(nC)
			s.write(nC, 0, 1)
			s.Run(Second)
			s.do(nB, command{Kind: replication.CmdDisconnect, Peer: nC, Force: force})
			s.write(nC, 1, 2)
			s.expect(s.vol(nA).gen() != s.vol(nB).gen(), "no generation was begun")
			s.gets(nB, 2, s.endFaults)
		}, clients(nC))
	}
}

func TestScenario_io_errors_diskless(t *testing.T) {
	for _, reads := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.primary(nC)
			d := s.vol(nA).disk
			d.full = !reads
			if reads {
				d.unreadable = []sectorRange{{0, s.Conf.Sectors}}
			}
			s.busy(nC, func() bool { return s.vol(nA).Disk() == state.Diskless })
			d.full, d.unreadable = false, nil
		}, clients(nC))
	}
}

func TestScenario_stress_al(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		begin := s.now
		var all []*operation
		for extent := range depth {
			all = append(all, s.submit(nC, replication.OpWrite, extent*unit.BitsPerExtent))
		}
		for _, op := range all {
			s.ends(op, 0)
		}
		s.expect(s.now-begin < Second, "the writes took %d ms", (s.now-begin)/1e6)
	}, clients(nC), func(s *stage) { s.Conf.Sectors, s.Conf.Disk.ALExtents = depth*unit.BitsPerExtent*unit.SectorsPerBit, 7 })
}

// The client of a pair hears of the generation that its server begins as Primary, and knows that one again.
func TestClientKnowsItsServerAgain(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.use(nA, 0, 1)
		s.primary(nB)
		s.write(nB, 1, 1)
		s.cut(nA, nB)
		s.linkOf(s.Nodes[nA], s.Nodes[nB]).Heal()
		s.Run(30 * Second)
		s.write(nB, 2, 1)
	}, clients(nB))
}

// An engine that is replaced below a client costs its applications nothing.
func TestClientsEngineIsReplaced(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		for i := range 20 {
			op := s.submit(nC, replication.OpWrite, i)
			s.Run(s.rng.Between(0, 2e6))
			s.replaceEngine(s.Nodes[nC])
			s.await("it is Primary again", func() bool { s.resumeAll(); return !s.resuming[s.Nodes[nC]] })
			s.ends(op, 0)
		}
	}, clients(nC))
}

// The applications of a client that was cut off do not go on with data that others have changed.
func TestClientIsOutrun(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 1)
		s.cut(nC, nA, nB)
		s.use(nA, 0, 1)
		s.healAll()
		s.Run(5 * Second)
		s.cantWrite(nC)
		s.secondary(nC)
	}, clients(nC))
}

// A client's only disk is detached by force and attached again while a write is on its way to it. The disk stays good.
func TestOnlyDiskReturnsBeforeAWriteArrives(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 1)
		s.link(nA, nB).Min, s.link(nA, nB).Max = 100e6, 100e6
		write := s.submit(nB, replication.OpWrite, 1)
		s.do(nA, command{Kind: replication.CmdDetach, Force: true})
		s.vol(nA).Attach(s.Conf.Disk)
		s.ends(write, 0)
		s.are(state.UpToDate, nA)
	}, clients(nB, nC), func(s *stage) { s.Conf.Res.OnNoData = replication.OnDSuspendIO })
}
