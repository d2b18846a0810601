package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// In these stories one operation of a resync's target takes seconds, and later ones overtake it.

func volatile(s *stage) { withVolatileCaches(&s.Conf) }

// delaysOne runs until the disk of n begins an operation of the given kind while when holds, and delays that one.
func (s *stage) delaysOne(n int, kind replication.Op, lasts int64, when func() bool) {
	disk := s.vol(n).disk
	disk.delay = func(op replication.Op) int64 {
		if op != kind || !when() {
			return 0
		}
		disk.delay = nil
		return lasts
	}
	s.Wait(60*Second, "the operation that is to be slow", func() bool { return disk.delay == nil })
}

// delaysEndOfResync gives A or B a full resync while A is Primary, and returns when its last flush has begun.
func (s *stage) delaysEndOfResync(target int) {
	s.primary(nA)
	s.do(target, command{Kind: replication.CmdInvalidate})
	s.Run(Second)
	s.write(nA, 0, 1)
	flushes := 0 // The first flush after the last block comes before the bitmap is written.
	s.delaysOne(target, replication.OpFlush, 30*Second, func() bool {
		if s.peer(target, 1-target).OutOfSync == 0 {
			flushes++
		}
		return flushes == 2
	})
}

// losesDataCache cuts the power of a node. Its meta data keep all that was written, and its data only what was flushed.
func (s *stage) losesDataCache(n int) {
	v := s.vol(n)
	s.cacheLost()
	v.meta.flush(len(v.meta.cache))
	v.disk.cache, v.disk.flying = nil, nil
	v.n.Kill(true)
}

// inPairAndCluster plays a story with two disks and with three.
func inPairAndCluster(t *testing.T, story func(*stage), setups ...setup) {
	for _, size := range []int{2, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) { play(t, size, story, setups...) })
	}
}

func TestFlushReachesThePrimarysDiskAsItsResyncEnds(t *testing.T) {
	inPairAndCluster(t, func(s *stage) {
		s.delaysEndOfResync(nA)
		s.write(nA, 0, 1)
		s.are(state.UpToDate, nA)
		for n := range s.Nodes {
			s.losesDataCache(n)
		}
	}, slowly, volatile)
}

func TestTargetFailsAWriteAsItsResyncEnds(t *testing.T) {
	for _, target := range []int{nA, nB} {
		inPairAndCluster(t, func(s *stage) {
			s.delaysEndOfResync(target)
			s.vol(target).disk.WriteErrors = 1
			s.ends(s.submit(nA, replication.OpWrite, 0), 0)
			s.vol(target).disk.WriteErrors = 0
			s.Run(40 * Second)
			s.ends(s.submit(nA, replication.OpRead, 0), 0)
			s.secondary(nA)
			s.link(nA, nB).Reset() // A pair repairs a failed write only over a new connection.
		}, slowly, volatile, passingOn)
	}
}

func TestLastFlushOfAResyncDoesNotEndTheNextOne(t *testing.T) {
	inPairAndCluster(t, func(s *stage) {
		s.delaysEndOfResync(nB)
		s.cut(nA, nB)
		s.write(nA, 0, 50)
		s.heal(nA, nB)
		s.Wait(60*Second, "the end of a resync", func() bool { return s.vol(nB).Disk() == state.UpToDate })
		s.oracle.check(s.World, 0, s.vol(nB).disk.now.data, "the UpToDate disk of B")
	}, slowly, volatile)
}

// The checksum is that of a block which an earlier resync has left in B's cache.
func TestEqualChecksumDoesNotVouchForACachedBlock(t *testing.T) {
	play(t, 2, func(s *stage) {
		always := func() bool { return true }
		s.cut(nA, nB)
		s.use(nA, 0, 1)
		s.link(nA, nB).Heal()
		s.delaysOne(nB, replication.OpWrite, 3*Second, always)
		s.link(nA, nB).Reset()
		s.delaysOne(nB, replication.OpFlush, 3*Second, always)
		s.losesDataCache(nB)
	}, volatile, byChecksums)
}

// A clears its bit when B has the block in its cache, so B must have stored its own bit by then.
func TestTargetStoresItsBitForAFailedWrite(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nB)
		s.write(nA, 100, 50)
		s.heal(nA, nB)
		s.syncs(nA, nB)
		s.Run(Second / 20)
		s.failsOneWrite(nA, 0)
		s.ends(s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil), 0)
		s.delaysOne(nB, replication.OpFlush, 3*Second, func() bool { return s.vol(nB).disk.now.data[0] == s.vol(nA).disk.now.data[0] })
		s.Run(Second / 10)
		s.losesDataCache(nB)
	}, slowly, volatile, passingOn)
}

// B inherits a count that lacks a write of C. The last Primary dies before its count has replaced those of B and C.
func TestCountOfTwoPrimariesDoesNotOutliveTheLastOne(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nC)
		s.write(nC, 1, 1)
		s.delaysEndOfResync(nB)
		s.write(nC, 2, 1)
		s.are(state.UpToDate, nB)
		s.stall(s.Nodes[nA], s.Nodes[nC], wire.Data, 30*Second)
		s.submit(nA, replication.OpWrite, 7)
		s.Run(Second / 10)
		s.stall(s.Nodes[nA], s.Nodes[nB], wire.Data, 30*Second)
		s.secondary(nC)
		s.Run(Second / 10)
		s.cut(nA, nB, nC)
		s.kill(nA)
		s.Run(60 * Second)
		s.expect(slices.Equal(s.vol(nB).disk.now.data, s.vol(nC).disk.now.data), "B and C have not become equal")
	}, majority, twoPrimaries, slowly, volatile, longPingTimeout)
}

// No flush of the new Primary reaches A, so A's demotion has to make its writes stable.
func TestDemotionFlushesBesideANewPrimary(t *testing.T) {
	for pause := int64(0); pause < 6e6; pause += 3e5 {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.ends(s.submit(nA, replication.OpWrite, 0), 0)
			s.Run(Second)
			s.Nodes[nC].Command(promotion)
			s.Run(pause)
			s.secondary(nA)
			disk := s.vol(nA).disk
			s.expect(disk.stable.data[0] == disk.now.data[0], "a demotion %d ns after the promotion has left a write in the cache", pause)
		}, majority, clients(nC), twoPrimaries, volatile)
	}
}

// Each kind of write with FUA is stable on all disks when it is answered.
func TestFUAReachesEachDisk(t *testing.T) {
	for _, op := range []replication.Op{replication.OpWrite, replication.OpWriteZeroes, replication.OpDiscard} {
		inPairAndCluster(t, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.ends(s.vol(nA).Submit(op, 0, 8, true, func(*operation) {
				for n := range s.Nodes {
					disk := s.vol(n).disk
					s.expect(disk.stable.data[0] == disk.now.data[0], "node %d has the %v only in its cache", n, op)
				}
			}), 0)
		}, volatile)
	}
}
