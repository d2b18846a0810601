package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// These tests are about a disk that loses its cache with a flush that fails, and then works as if nothing had happened.

// forgetsOnce has the next flush of a node's disk fail, and lose all that the cache holds now. The disk works
// again as soon as its node has noticed that.
func (s *stage) forgetsOnce(n int) {
	d := s.vol(n).disk
	d.cache, d.forgets = nil, s.cacheLost
	d.FlushErrors, d.MetaErrors = 1, 1
	s.cues["I/O error)"] = d.endErrors
}

func volatileCaches(s *stage) { s.Conf.Volatile, s.Conf.Res.OnNoData = true, replication.OnDSuspendIO }

// The only disk loses an answered write with a flush, or with a durable write of its meta data. The last flush
// before the disk is given up then succeeds. No flush of an application may succeed after the next attach.
func TestLaterFlushDoesNotRepairAFailedOne(t *testing.T) {
	for name, cause := range map[string]func(*stage){
		"flush":        func(s *stage) { s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil) },
		"activity log": func(s *stage) { s.submit(nA, replication.OpWrite, unit.BitsPerExtent) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.primary(nA)
				s.leave(nB, nA)
				scene, v := &cacheScene{World: s.World, client: s.Nodes[nA], boot: s.Restart, Wait: s.Wait}, s.vol(nA)
				scene.write()
				s.forgetsOnce(nA)
				cause(s)
				s.are(state.Diskless, nA)
				s.await("the attach", v.Attach(s.Conf.Disk).OK)
				scene.expectFailingFlushes()
			}, volatileCaches, func(s *stage) { s.Conf.Sectors = 2 * unit.BitsPerExtent * unit.SectorsPerBit })
		})
	}
}

// A Primary's daemon dies with an answered write in the cache of the only disk. The flush before the next daemon's
// attach loses that write. Applications must hear of it, although none of their own flushes has failed.
func TestFlushFailsBeforeTheAttachOfAPrimary(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.leave(nB, nA)
		scene, v := &cacheScene{World: s.World, client: s.Nodes[nA], boot: s.Restart, Wait: s.Wait}, s.vol(nA)
		scene.write()
		scene.client.KillEngine()
		scene.bootWithFailingFlush(scene.client)
		s.await("the attach", v.Attach(s.Conf.Disk).OK)
		scene.promoteClient()
		scene.expectFailingFlushes()
	}, volatileCaches)
}

// The next daemon cannot open the disk at first, so the cache is lost only after that daemon has resumed.
func TestCacheIsLostAfterAPrimaryHasResumedWithoutItsDisk(t *testing.T) {
	for name, owner := range map[string]int{"its own cache": nA, "the peer's cache": nB} {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.primary(nA)
				if owner == nA {
					s.leave(nB, nA)
				}
				v := s.vol(nA)
				scene := &cacheScene{World: s.World, client: s.Nodes[nA], boot: func(*Node) { v.Attach(s.Conf.Disk) }, Wait: s.Wait}
				scene.write()
				scene.client.KillEngine()
				v.had = false
				s.start(nA)
				if owner == nA {
					scene.bootWithFailingFlush(scene.client)
					s.await("the attach", v.Attach(s.Conf.Disk).OK)
				} else {
					s.losesDataCache(nB)
					s.start(nB)
				}
				scene.promoteClient()
				scene.expectFailingFlushes()
			}, volatileCaches)
		})
	}
}

// The servers of a client fail the flush before their attach.
func TestFlushFailsBeforeTheAttachOfAServer(t *testing.T) {
	withEachClient(t, func(s *cacheScene) {
		s.write()
		s.killServers()
		for _, n := range s.servers {
			s.bootWithFailingFlush(n)
		}
		for _, n := range s.servers {
			s.Wait(60*Second, "the attach", n.vols[0].Attach(replication.DefaultDiskConf()).OK)
		}
		s.expectFailingFlushes()
	})
}

// bootWithFailingFlush starts a node's daemon. The flush before its attach fails, and loses all that the cache holds.
func (s *cacheScene) bootWithFailingFlush(n *Node) {
	v := n.vols[0]
	v.disk.cache, v.disk.forgets, v.disk.FlushErrors = nil, s.cacheLost, 1
	s.boot(n)
	v.disk.endErrors()
	if v.attached {
		s.failf("a disk is attached although its flush has failed")
	}
}

// Nobody knows which blocks a failed flush has lost, so pass_on has none to mark. The disk is given up instead,
// and gets those blocks again when it is attached.
func TestFailedFlushIsNotPassedOn(t *testing.T) {
	for _, failed := range []int{nA, nB} {
		t.Run(fmt.Sprint(failed), func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.ends(s.submit(nA, replication.OpWrite, 1), 0)
				s.forgetsOnce(failed)
				flush := s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil)
				s.ends(flush, 0)
				s.are(state.Diskless, failed)
				s.endFaults()
				s.are(state.UpToDate, nA, nB, nC)
			}, majority, passingOn, volatileCaches)
		})
	}
}

// A Secondary loses an answered write with a durable write of its meta data. It must not report that write as
// stable after its last flush, because the Primary would then never send it again.
func TestSecondaryLosesItsCacheWithItsMetaData(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.ends(s.submit(nA, replication.OpWrite, 1), 0)
		s.forgetsOnce(nB)
		s.vol(nB).Detach(false)
		s.are(state.Diskless, nB)
		s.ends(s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil), 0)
		s.endFaults()
	}, volatileCaches)
}

// The disk loses an answered write with the first superblock of a demotion. A later superblock must not say that
// the activity log is out of use, because only that log knows where the write was.
func TestNoSuperblockVouchesForALostCache(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.ends(s.submit(nA, replication.OpWrite, 1), 0)
		s.forgetsOnce(nA)
		s.secondary(nA)
		s.are(state.Diskless, nA)
		s.use(nB, 2, 1)
	}, majority, volatileCaches)
}

// A Primary's own disk loses an answered write, and the daemon is replaced before that disk is back. The disk
// must give way to a peer that has the write. If it wins nevertheless, the flush has to fail.
func TestNextDaemonDoubtsItsOwnDisk(t *testing.T) {
	for name, errno := range map[string]int32{"the peer runs": 0, "the peer was restarted": errIO} {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.promises(replication.PromiseRecord, nA, nB)
				s.primary(nA)
				s.ends(s.submit(nA, replication.OpWrite, 1), 0)
				s.forgetsOnce(nA)
				flush := s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil)
				s.are(state.Diskless, nA)
				if errno != 0 {
					s.kill(nB)
					s.start(nB)
				}
				s.replaceEngine(s.Nodes[nA])
				s.await("the peer's data", func() bool { return s.peer(nA, nB).Disk == state.UpToDate })
				s.attachAll()
				s.await("the next daemon is Primary", func() bool { s.resumeAll(); return s.Nodes[nA].open() })
				s.ends(flush, errno)
			}, suspending, volatileCaches, func(s *stage) { s.Conf.Res.Quorum.Redundancy = replication.QuorumMajority })
		})
	}
}

// The daemon dies when its disk has just failed a flush, so the next one attaches that disk at its start. No peer
// has better data, and the disk is UpToDate all along. The flush is issued again, and has to fail.
func TestNextDaemonServesTheDiskThatFailedAFlush(t *testing.T) {
	for name, quorum := range map[string]func(*stage){"pair": func(*stage) {}, "record": suspending} {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.primary(nA)
				s.leave(nB, nA)
				v := s.vol(nA)
				s.ends(s.submit(nA, replication.OpWrite, 1), 0)
				s.forgetsOnce(nA)
				flush := v.Submit(replication.OpFlush, 0, 0, false, nil)
				s.Wait(Second, "the note of the failed flush", func() bool { return !s.Nodes[nA].keptCaches[v.num] })
				v.disk.endErrors()
				s.replaceEngine(s.Nodes[nA])
				s.are(state.UpToDate, nA)
				s.await("the next daemon is Primary", func() bool { s.resumeAll(); return s.Nodes[nA].open() })
				s.ends(flush, errIO)
			}, quorum, volatileCaches)
		})
	}
}

// losesCacheInPause has a node's disk lose an answered write of the Primary A while that node's daemon is paused. It
// returns the flush that the disk has failed.
func (s *stage) losesCacheInPause(n int, pause int64) *operation {
	s.primary(nA)
	s.ends(s.submit(nA, replication.OpWrite, 1), 0)
	v := s.vol(n)
	v.disk.cache, v.disk.forgets, v.disk.FlushErrors = nil, s.cacheLost, 1
	flush := s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil)
	s.Wait(Second, "the flush of the disk", func() bool { return v.inflight > 0 })
	s.Nodes[n].Pause(pause)
	s.Wait(Second, "the loss of the cache", v.hasUnreportedCacheLoss)
	v.disk.endErrors()
	return flush
}

// No bit marks the lost write while the daemon is paused. The disks must become equal all the same, and the oracle
// demands the write if the flush succeeds. The longer pause outlasts the connections.
func TestFlushFailsWhileTheDaemonIsPaused(t *testing.T) {
	for _, failed := range []int{nA, nB} {
		for _, pause := range []int64{Second / 10, 30 * Second} {
			t.Run(fmt.Sprint(failed, "/", pause), func(t *testing.T) {
				play(t, 3, func(s *stage) {
					flush := s.losesCacheInPause(failed, pause)
					s.are(state.Diskless, failed)
					s.ends(flush, 0)
					s.endFaults()
				}, suspending, volatileCaches)
			})
		}
	}
}

// The Secondary's daemon never hears of the failure. Its Primary sends the write again, because nobody has reported it
// as stable.
func TestSecondaryDiesBeforeItHearsOfAFailedFlush(t *testing.T) {
	play(t, 3, func(s *stage) {
		flush := s.losesCacheInPause(nB, Second)
		s.Nodes[nB].Kill(false)
		s.ends(flush, 0)
		s.endFaults()
	}, suspending, volatileCaches)
}

// In the second run the daemon answers a write that its disk has lost, just before it gets the error of the flush.
func TestRunWithAFailedFlushInAPause(t *testing.T) {
	for _, seed := range []uint64{93676613, 95305595} {
		if l := RunCluster(Options{Seed: seed, Skewed: true}); l.Fail != nil {
			t.Errorf("seed %d: %s", seed, l.Fail.What)
		}
	}
}

// A failed write of meta data drops the cache, and the disk reports it late. Meanwhile a write without FUA is answered,
// and the flush of its epoch must not succeed.
func TestRunWithAFailedFlushThatIsReportedLate(t *testing.T) {
	if l := RunCluster(Options{Seed: 98900327, Races: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
