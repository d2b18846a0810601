package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// aheadPair writes more than its network takes.
func aheadPair(seed uint64, level uint32) *Pair {
	return featurePair(seed, func(c *PairConfig) {
		c.speak(level)
		c.Net.Protocol = replication.ProtocolA
		c.Net.OnCongestion = replication.OCPullAhead
		c.Net.CongFill = 256
		if seed%3 == 0 {
			c.Net.CongFill, c.Net.CongExtents, c.Disk.ALExtents = 0, 2, 7
		}
		c.PeerDev.ResyncRate, c.PeerDev.CPlanAhead, c.Sectors = 16<<10, 0, 16384
		c.Net.CsumsAlg = []string{"", "sha1"}[seed/2%2]
	})
}

// A Primary is Ahead of both peers when its disk fails a write under pass_on. That disk must not become the source of
// a resync, which would take the last consistent data from the peers.
func TestInconsistentDiskIsNoSourceAfterAhead(t *testing.T) {
	pullsAhead := func(s *stage) {
		s.Conf.Net.OnCongestion, s.Conf.Net.CongFill = replication.OCPullAhead, 16
	}
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(Second)
		s.vol(nA).disk.unwritable = []sectorRange{{0, 8}}
		s.cues["n0 I/O error"] = s.vol(nA).disk.endErrors
		for block := range 8 {
			s.submit(nA, replication.OpWrite, block)
		}
		s.Run(30 * Second)
		s.expect(s.Cover["repl Established -> Ahead"] == 2, "the Primary has not pulled ahead of both peers")
		s.are(state.UpToDate, nA, nB, nC)
		s.write(nA, 0, 1)
	}, async, pullsAhead, passingOn)
}

// A writer that is faster than the network pulls ahead again and again, from
// Connected and from a resync, and the peer gets everything in the end.
func TestAheadStory(t *testing.T) {
	for _, level := range []uint32{101, 121} {
		goAhead(t, level)
	}
}

func goAhead(t *testing.T, level uint32) {
	again := 0
	for seed := uint64(1); seed <= 6; seed++ {
		p := aheadPair(seed, level)
		run(t, p.World, func() {
			p.bringUp()
			p.Link.Window = 32 << 10
			p.Link.Min, p.Link.Max = 1e6, 8e6
			va := p.A.vols[0]
			for range 3 {
				stop := p.load(va, 0, 16000)
				p.Run(p.rng.Between(1, 4) * Second)
				stop()
				p.Run(p.rng.Between(0, 2) * Second)
			}
			if p.Cover["repl Established -> Ahead"] == 0 || p.Cover["repl Established -> Behind"] == 0 || p.Cover["repl Ahead -> SyncSource"] == 0 ||
				p.Cover["repl Behind -> SyncTarget"] == 0 || p.Cover["sent P_OUT_OF_SYNC"] == 0 {
				p.failf("not Ahead: %v", p.Cover)
			}
			p.Wait(120*Second, "in sync", func() bool { return p.InSync() && p.Quiet() })
			p.Run(3 * Second)
			p.Wait(120*Second, "in sync", p.InSync)
			p.CheckSettled()
		})
		again += p.Cover["repl SyncSource -> Ahead"]
	}
	if again == 0 {
		t.Errorf("level %d: nobody went Ahead from a resync", level)
	}
}

// One volume is Ahead while the other replicates. Both share the epochs of the connection.
func TestAheadBesideAnotherVolume(t *testing.T) {
	for seed := uint64(1); seed <= 4; seed++ {
		p := featurePair(seed, func(c *PairConfig) {
			c.speak([]uint32{101, 124}[seed%2])
			c.Volumes, c.Sectors = 2, 16384
			c.Net.Protocol, c.Net.OnCongestion, c.Net.CongFill = replication.ProtocolA, replication.OCPullAhead, 512
		})
		run(t, p.World, func() {
			p.bringUp()
			p.Link.Window, p.Link.Min, p.Link.Max = 32<<10, 1e6, 8e6
			stop := p.load(p.A.vols[0], 0, 16000)
			p.Wait(10*Second, "the first volume is Ahead", func() bool { return p.A.vols[0].Repl() == state.Ahead })
			stop()
			for round := range unit.Sector(2) { // In the second round no write waits for the activity log.
				p.Run(Second / 4)
				for i := range unit.Sector(6) {
					p.A.vols[i%2].Submit(replication.OpWrite, 16128+64*round+8*i, 8, false, nil)
				}
			}
			p.Run(5 * Second)
			if p.Cover["conn Connected -> ProtocolError"] != 0 {
				p.failf("the connection has ended with a protocol error")
			}
		})
	}
}

// The connection, the peer or the writer go while one is Ahead.
//
//urbd:long
func TestAheadInterrupted(t *testing.T) {
	for seed := uint64(1); seed <= 24; seed++ {
		p := aheadPair(seed, []uint32{101, 121}[seed/13])
		run(t, p.World, func() {
			p.bringUp()
			p.Link.Window = 32 << 10
			p.Link.Min, p.Link.Max = 1e6, 8e6
			for i := range uint64(3) {
				stop := p.load(p.A.vols[0], 0, 16000)
				p.Until(5*Second, func() bool { return p.A.vols[0].Repl() == state.Ahead })
				p.Run(p.rng.Between(0, 2000e6))
				p.interrupt([]uint64{0, 1, 2, 4}[(seed+i)%4])
				p.Run(p.rng.Between(0, 2e9))
				stop()
				p.Run(p.rng.Between(0, 2e9))
				p.revive()
			}
			p.endFaults()
			p.Wait(60*Second, "requests are answered", p.Quiet)
			p.Run(Second)
			p.CheckSettled()
		})
	}
}

// on-congestion disconnect.
func TestCongestionDisconnects(t *testing.T) {
	p := aheadPair(1, 121)
	p.Conf.Net.OnCongestion = replication.OCDisconnect
	run(t, p.World, func() {
		p.bringUp()
		p.Link.Window = 32 << 10
		p.Link.Min, p.Link.Max = 1e6, 8e6
		stop := p.load(p.A.vols[0], 0, 16000)
		p.Wait(10*Second, "StandAlone", func() bool { return p.A.Core.Status().Conns[0].State == state.StandAlone })
		stop()
		p.Wait(60*Second, "requests are answered", p.Quiet)
		p.endFaults()
		p.Run(Second)
		p.CheckSettled()
	})
}

// A Primary that left a peer behind whose copy its quorum needs would hold its writes, send them again after the resync,
// and be congested by them once more.
func TestCongestionDoesNotCostTheQuorum(t *testing.T) {
	needsTwoCopies := func(s *stage) { s.Conf.Res.Quorum.Redundancy = replication.QuorumMajority }
	for name, c := range map[string]struct {
		policy replication.OnCongestion
		shape  setup
		left   string // What happens to the one peer that is not needed.
	}{
		"pull-ahead with three disks":   {replication.OCPullAhead, needsTwoCopies, "repl Established -> Ahead"},
		"pull-ahead with a tie-breaker": {replication.OCPullAhead, clients(nC), "repl Established -> Ahead"},
		"disconnect":                    {replication.OCDisconnect, needsTwoCopies, "conn Connected -> Disconnecting"},
		"disconnect with any copies":    {replication.OCDisconnect, func(*stage) {}, "conn Connected -> Disconnecting"},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				s.Run(Second)
				s.cues["quorum is lost"] = func() { s.failf("the Primary has given up its quorum") }
				s.writesAtOnce(nA)
				delete(s.cues, "quorum is lost")
				s.expect(s.Cover[c.left] == 1, "%q has happened %d times, want once", c.left, s.Cover[c.left])
			}, async, suspending, c.shape, func(s *stage) { s.Conf.Net.OnCongestion, s.Conf.Net.CongFill = c.policy, 16 })
		})
	}
}

// A connection carries all volumes, so it stays for the sake of one that is not congested.
func TestCongestionDoesNotCostTheQuorumOfAnotherVolume(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.do(nC, command{Kind: replication.CmdDetach, Vol: 1})
		s.Run(5 * Second)
		s.writesAtOnce(nA)
		s.expect(s.conn(nA, nB).State == state.Connected, "the only other copy of the second volume was dropped")
	}, async, suspending, twoVolumes, func(s *stage) {
		s.Conf.Res.Quorum.Redundancy = replication.QuorumMajority
		s.Conf.Net.OnCongestion, s.Conf.Net.CongFill = replication.OCDisconnect, 16
	})
}

// writesAtOnce has twelve writes under way, and waits for them.
func (s *stage) writesAtOnce(n int) {
	var writes []*operation
	for block := range 12 {
		writes = append(writes, s.submit(n, replication.OpWrite, block))
	}
	for _, w := range writes {
		s.ends(w, 0)
	}
}
