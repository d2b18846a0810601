package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// In these stories a write of meta data or a handler ends only after its reason has passed.

// copies waits until a resync has copied a block from A to B, and A has heard of that.
func (s *stage) copies(block int) {
	at := block * unit.SectorsPerBit
	s.Wait(120*Second, "the block is copied", func() bool { return s.vol(nB).disk.now.data[at] == s.vol(nA).disk.now.data[at] })
	s.Run(Second / 10)
}

// B hears of block 300 after it has stored its bitmap, and before the resync has begun on A.
func TestTargetStoresABitThatComesDuringTheOffer(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nB, nA, nC)
		s.primary(nC)
		s.write(nC, 0, 200)
		s.write(nC, 400, 100)
		s.heal(nB, nC)
		s.Run(10 * Second)
		s.write(nC, 0, 1)
		s.Run(Second)
		s.link(nA, nB).Heal()
		s.until("n1 <- n0 P_COMPRESSED_BITMAP", func() {
			s.stall(s.Nodes[nB], s.Nodes[nA], wire.Data, 2*Second)
			s.stall(s.Nodes[nB], s.Nodes[nC], wire.Data, 2*Second)
		})
		s.Run(Second / 2)
		s.write(nC, 300, 1)
		s.copies(300)
		s.losesDataCache(nB)
	}, majority, clients(nC), slowly, longPingTimeout, volatile)
}

// A has kept the write of block 100 from B. After A's demotion B no longer puts such blocks into its activity log.
func TestTargetStoresTheBitOfAWithheldWrite(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nB, nA, nC)
		s.primary(nA)
		s.write(nA, 0, 50)
		s.write(nA, 200, 300)
		s.heal(nB, nA, nC)
		s.syncs(nA, nB)
		s.do(nB, command{Kind: replication.CmdPauseSync, Peer: nA})
		s.write(nA, 100, 1)
		s.Nodes[nA].Command(demotion)
		s.delaysOne(nB, replication.OpFlush, 30*Second, func() bool { return !s.Nodes[nA].Core.Primary() })
		s.do(nB, command{Kind: replication.CmdResumeSync, Peer: nA})
		s.copies(100)
		s.losesDataCache(nB)
	}, majority, clients(nC), slowly, longPingTimeout, volatile, func(s *stage) { s.Conf.PeerDev.ResyncWithoutReplication = true })
}

// B's second resync must not copy a block before its bits are stored, because A clears its own.
func TestStartOfAResyncDoesNotReleaseTheNextOne(t *testing.T) {
	for wait := int64(Second); wait < 50*Second; wait += 10 * Second { // The first resync ends during each of its writes in turn.
		play(t, 2, func(s *stage) {
			s.cut(nA, nB)
			s.use(nA, 0, 1)
			b := s.vol(nB)
			s.link(nA, nB).Heal()
			s.until("n1 disk v0 c-1: Outdated -> Inconsistent", func() { b.meta.metaLingers = 10 * Second })
			s.Run(wait)
			s.cut(nA, nB)
			s.use(nA, 100, 50)
			s.heal(nA, nB)
			s.copies(100)
			b.meta.metaLingers, b.meta.cache = 0, nil
			s.losesDataCache(nB)
		}, volatile)
	}
}

// B's superblock says that no Primary writes, and B has not heard yet that this superblock is on disk.
func TestWriteWaitsForASuperblockThatIsUnderWay(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(30 * Second)
		s.vol(nB).meta.metaLingers = 30 * Second
		s.secondary(nA)
		s.Run(Second)
		s.primary(nA)
		s.Run(Second)
		s.stall(s.Nodes[nA], s.Nodes[nC], wire.Data, 30*Second)
		s.submit(nA, replication.OpWrite, 0)
		s.Run(Second / 10)
		s.kill(nB)
		s.cut(nA, nC)
		s.kill(nA)
		s.vol(nB).meta.metaLingers = 0
		s.start(nB)
		s.are(state.UpToDate, nB, nC)
		s.expect(slices.Equal(s.vol(nB).disk.now.data, s.vol(nC).disk.now.data), "two UpToDate disks differ")
	})
}

// B has become UpToDate again, and is lost a second time, while the handler that outdated it still runs.
func TestLateFenceHandlerDoesNotCountForTheNextLoss(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		a := s.Nodes[nA]
		a.fenceLingers, a.Fence = 30*Second, func() int32 {
			s.Nodes[nB].Command(command{Kind: replication.CmdOutdate})
			return 4
		}
		s.cut(nA, nB)
		s.heal(nA, nB)
		s.are(state.UpToDate, nB)
		s.cut(nA, nB)
		s.write(nA, 0, 1)
		s.expect(s.vol(nB).Disk() == state.Outdated, "a write was answered beside a disk that is not fenced")
	}, func(s *stage) { s.Conf.Net.Fencing = replication.FPStonith })
}

// No resync follows this resize, so only the size keeps the write from being answered too early.
func TestWriteToNewSpaceWaitsUntilTheSizeIsStored(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(30 * Second)
		s.vol(nB).meta.stick(10 * Second)
		s.Conf.Disk.DiskSize = 2 * allSectors
		s.do(nA, command{Kind: replication.CmdResize, Size: 2 * allSectors, NoResync: true})
		s.write(nA, allBlocks, 1)
		s.vol(nB).meta.flying = nil
		for n := range s.Nodes {
			s.losesDataCache(n)
		}
		s.start(nB)
		s.start(nC)
		s.are(state.UpToDate, nB)
		s.hasSizeOn(nB, 2*allSectors)
	}, roomy, majority, clients(nC), volatile, chosenTimeouts)
}

// C's new disk has not stored its first generation yet, but it is no longer one that may skip its resync.
func TestBitmapIsNotClearedAtTheStartOfAFirstResync(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 50)
		s.kill(nC)
		s.Nodes[nC].provision(0)
		s.start(nC)
		s.until("n2 repl v0 c1: WFBitMapT -> SyncTarget", func() { s.vol(nC).meta.stick(10 * Second) })
		s.Run(2 * Second)
		s.Try(s.Nodes[nC], command{Kind: replication.CmdNewCurrentUUID, ClearBitmap: true})
	}, majority)
}

func TestDiskFailsWhileItsBitmapIsCleared(t *testing.T) {
	play(t, 2, func(s *stage) {
		skip := command{Kind: replication.CmdNewCurrentUUID, ClearBitmap: true}
		s.Run(Second)
		s.vol(nA).meta.MetaErrors = 1
		s.refuses(nA, skip)
		s.vol(nA).meta.MetaErrors = 0
		s.are(state.Diskless, nA)
		s.attachAll()
		s.are(state.Inconsistent, nA, nB)
		s.do(nA, byForce)
	}, unused)
}

// A's connections end faster than its disk writes meta data. The writes that they ask for must not pile up.
func TestFlappingLinkDoesNotDelayADemotion(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.primary(nA)
		s.vol(nA).meta.metaLingers = 3 * Second
		for range 100 {
			s.link(nA, nB).Reset()
			s.Run(Second / 2)
		}
		took := s.takes(func() { s.secondary(nA) })
		s.expect(took < 30*Second, "the demotion took %d s", took/Second)
		s.vol(nA).meta.metaLingers = 0
	}, majority)
}
