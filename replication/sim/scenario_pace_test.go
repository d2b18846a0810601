package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

var invalidation = command{Kind: replication.CmdInvalidate}

// A write that waits for its minimum redundancy does not slow down the resync which it waits for.
func TestSuspendedWriteLeavesResyncAlone(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, allBlocks)
		s.do(nB, command{Kind: replication.CmdDetach})
		op := s.hangs(nA)
		s.kill(nB)
		s.Run(10 * Second)
		s.expect(!op.Done, "the tie-breaker has given back a quorum with one copy")
		s.Nodes[nB].provision(0)
		took := s.takes(func() { s.start(nB); s.ends(op, 0) })
		s.expect(took < 2*Second, "the write has waited for %d ms", took/1e6)
	}, clients(nC), suspending, func(s *stage) {
		s.Conf.Res.Quorum.Redundancy, s.Conf.PeerDev.CMinRate = 2, 200
	})
}

// Applications leave a resync c-min-rate, and not much more, whether they get on slowly or fast.
func TestScenario_c_min_rate(t *testing.T) {
	const rate, blocks = 1000, 2048 // KiB/s
	took := func(minRate uint32, latency int64) (ns int64) {
		play(t, 2, func(s *stage) {
			s.primary(nA)
			s.vol(nA).disk.Min, s.vol(nA).disk.Max = latency, latency*6/5
			over := false
			var read func(*operation)
			read = func(*operation) {
				if !over {
					s.after(0, func() { s.submit(nA, replication.OpRead, 0).then = read })
				}
			}
			read(nil)
			read(nil)
			s.do(nB, invalidation)
			began := s.now
			s.await("the resync ends", s.InSync)
			ns, over = s.now-began, true
		}, func(s *stage) { s.Conf.Sectors, s.Conf.PeerDev.CMinRate = blocks*unit.SectorsPerBit, minRate })
		return ns
	}
	const atMinRate = blocks * 4 * Second / rate
	for _, latency := range []int64{50e6, 1e6} {
		if free, paced := took(0, latency), took(rate, latency); free > atMinRate/3 || paced < atMinRate/2 || paced > atMinRate+Second {
			t.Errorf("%d ms without c-min-rate, %d ms with it, which stands for %d ms", free/1e6, paced/1e6, int64(atMinRate/1e6))
		}
	}
}

func TestScenario_resync_merge_discards(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.use(nA, 100, 1)
		s.damage(nB, 99)
		s.damage(nB, allBlocks-1)
		discards := map[replication.IOID]bool{}
		s.vol(nB).disk.Min, s.vol(nB).disk.Max = 20e6, 30e6
		s.do(nB, invalidation)
		s.Wait(60*Second, "the resync ends", func() bool {
			for _, io := range s.vol(nB).ios {
				if io.Op == replication.OpDiscard {
					discards[io.ID] = true
				}
			}
			return s.InSync()
		})
		s.expect(len(discards) > 0 && len(discards) < allBlocks/8, "%d discards for %d blocks", len(discards), allBlocks)
	}, func(s *stage) { s.Conf.Disk.RSDiscardGran = unit.BlockSize })
}

// Applications rewrite a few blocks all the time. The target writes them only near the end.
func TestScenario_resync_without_replication(t *testing.T) {
	const blocks = 4 * allBlocks
	for _, without := range []bool{true, false} {
		play(t, 2, func(s *stage) {
			s.primary(nA)
			s.do(nB, invalidation)
			s.syncs(nA, nB)
			writes := 0
			for ; s.vol(nB).Disk() != state.UpToDate; writes++ {
				s.expect(writes < 5000, "the resync does not end")
				s.submit(nA, replication.OpWrite, writes%20)
				s.Run(10e6)
			}
			more := s.written(nB) - blocks
			s.expect(without && more < writes/4 || !without && more > writes*3/4, "%d of %d writes have reached the target", more, writes)
		}, majority, func(s *stage) {
			s.Conf.Sectors = blocks * unit.SectorsPerBit
			s.Conf.PeerDev.ResyncRate, s.Conf.PeerDev.CPlanAhead, s.Conf.PeerDev.ResyncWithoutReplication = 1280, 0, without
		})
	}
}

// All nodes come up from snapshots that were taken under suspend-io, the last of them in a resync.
func TestScenario_resync_snapshot(t *testing.T) {
	for n := 2; n <= 3; n++ {
		play(t, n, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 20)
			s.do(n-1, invalidation)
			s.busy(nA, func() bool { return s.written(n-1) > 100 })
			s.do(nA, command{Kind: replication.CmdSuspendIO})
			var snapshots []content
			for i := range n {
				now := s.vol(i).disk.now
				snapshots = append(snapshots, content{data: slices.Clone(now.data), meta: slices.Clone(now.meta)})
				s.Run(200e6)
			}
			s.do(nA, command{Kind: replication.CmdResumeIO})
			s.forNothing(func() { s.write(nA, 10, 20) })
			for i, snapshot := range snapshots {
				s.Nodes[i].Kill(true)
				d := s.vol(i).disk
				d.now, d.stable = snapshot, content{data: slices.Clone(snapshot.data), meta: slices.Clone(snapshot.meta)}
			}
		}, slowly)
	}
}
