package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/state"
)

// This file ends a resync in a pair, which is two nodes under DRBD's rules; resync_cluster.go does that in a cluster.
// Each node finds out by itself that no block is left, except that in DRBD 9's dialect the source also waits for the
// target's report. The target flushes its disk, and only then takes the source's generation and becomes UpToDate.

// endInPairIfDone ends the resync when only failed blocks are still dirty and no request is in flight. Each side
// finds that out by itself, and ends after the round trip of a ping.
func (p *PeerDevice) endInPairIfDone() {
	s := p.rs
	if !s.MayFinish() || !p.isResyncRunning() {
		return
	}
	if p.hasBlocksLeft() || !p.conn.usable() || p.awaitsEnd9() {
		p.endWithoutUs()
		return
	}
	s.BeginFinishing()
	p.conn.afterPing(func() {
		s.EndFinishing()
		if !s.HasEnded() && p.isResyncRunning() && !p.hasBlocksLeft() { // A write may have set bits meanwhile.
			p.finishResync()
		}
	})
}

// hasBlocksLeft reports whether a resync has dirty blocks that have not failed, or requests of ours in flight.
func (p *PeerDevice) hasBlocksLeft() bool {
	return p.rs.HasBlocksLeft(p.weight()) || len(p.traffic.Requests()) > 0
}

// targetEnded takes the target's report that the resync is over. If blocks are still dirty here, we first
// wait for all acks that are on their way.
func (p *PeerDevice) targetEnded(disk state.Disk) {
	s := p.rs
	if disk == state.UpToDate && !p.dev.c.isCluster() {
		s.TargetHasAll() // If we took its disk for Inconsistent, we would send it no writes while it is UpToDate.
	}
	if disk == state.UpToDate && !s.HasBlocksLeft(p.weight()) {
		p.finishResync()
		return
	}
	if s.TargetsEnd() != state.Diskless {
		s.TargetEnded(disk)
		return
	}
	wasAsked := s.WasAsked()
	p.conn.afterPing(func() {
		if s.IsActive() && s.WasAsked() == wasAsked {
			s.TargetEnded(disk)
			p.resyncProgress()
		}
	})
}

// endWithoutUs ends a resync on the source after the target has ended it, although blocks are still dirty here. These
// blocks belong to writes that our disk failed and the target has done. It waits for such writes that are still in
// flight on our disk. It also waits for the acks of all blocks that we have sent, because the target's P_STATE comes on
// the other stream, and may overtake its last ack.
func (p *PeerDevice) endWithoutUs() {
	if p.rs.TargetsEnd() == state.Diskless || !p.conn.usable() || p.traffic.Serving() > 0 {
		return
	}
	waits := false
	p.dev.c.tl.walk(func(r *Request) bool {
		waits = waits || r.dev == p.dev && r.local&localPending != 0 && r.net[p.conn.idx]&netSIS != 0
		return !waits
	})
	switch {
	case waits:
	case p.rs.WasAsked():
		p.dropCoarseMarks()
		p.finishResync()
	default: // The target may have sent its report before this resync began.
		p.conn.connectAnew("blocks are out of sync that the target did not ask for: connecting anew")
	}
}

// finishResync ends a resync. Mirrors drbd_resync_finished.
func (p *PeerDevice) finishResync() {
	rs := p.rs
	if !rs.IsActive() {
		return
	}
	rs.End()
	if p.repl == state.SyncTarget || p.repl == state.PausedSyncT {
		p.finishTarget()
		return
	}
	d, c := p.dev, p.dev.c
	d.store.WriteBitmap(nil) // The cleared bitmap must be on disk before the superblock drops the bitmap UUID.
	failed := rs.Failed() > 0 || rs.TargetsEnd() == state.Inconsistent
	if !failed && !p.conn.targetLeadsResync() {
		d.gens.FinishSource(int(p.conn.peer))
		d.store.GenerationsChanged()
	}
	p.reportAsSource()
	lacks := rs.HasBlocksLeft(p.weight())
	if !failed && p.recordsEnd() {
		rs.BeginStoringEnd(true) // This comes before the change, or listeners would see the resync end twice.
	}
	c.request("resync finished", func(s *resource.State) {
		p.of(s).Move(state.Established)
		if failed {
			p.of(s).Disk = state.Inconsistent
			return
		}
		p.of(s).Disk = state.UpToDate
		if lacks {
			d.of(s).Move(state.Inconsistent)
		}
	})
	if !failed {
		p.finishSource9()
		p.recordEnd(rs)
	}
	if lacks && !failed {
		d.syncHeld(func(bool) {}) // As after any write that a peer has and we lack; see ioError.
	}
}

// recordsEnd reports whether a resync is shown as running until its end is on disk (see recordEnd). That is so on a
// Primary in DRBD 9's dialect. It has nothing to do with a volume's record.
func (p *PeerDevice) recordsEnd() bool {
	return p.dev.c.role == state.Primary && p.conn.targetLeadsResync()
}

// recordEnd makes a Primary show a resync as running until its end is on disk. If the Primary crashed before
// that and the peer took over, the blocks of its activity log would pass for changes, and the result would
// be a split brain.
func (p *PeerDevice) recordEnd(rs *transfer.Resync) {
	if !rs.IsStoringEnd(true) {
		return
	}
	p.dev.store.WhenIdle(func(bool) {
		rs.EndStored()
		c := p.dev.c
		c.out.Trace = append(c.out.Trace, Transition{Kind: StSyncDone, Vol: int(p.dev.vol), Conn: int(p.conn.idx), Why: "its end is on disk"})
	})
}

// finishTarget makes the synchronised data stable, then makes our disk UpToDate, and then tells the source.
// It finishes even if the source has lost its disk or its connection meanwhile: we have all of its data, and
// its applications already count on our disk as UpToDate.
func (p *PeerDevice) finishTarget() { p.finishTargetAt(p.replChanges + 1) }

// finishLeft finishes a resync as target after the source has left it, if no block was left to get. The
// resync may have ended on the source before it began here.
func (p *PeerDevice) finishLeft(was, is state.Repl) {
	s := p.rs
	if was != state.SyncTarget && was != state.PausedSyncT || is > state.Established || p.dev.disk != state.Inconsistent {
		return
	}
	if is == state.Off && p.awaitsEnd9() {
		return // The source's report of its writes before the resync may have been lost with the connection.
	}
	if (s.IsActive() || s.IsEntering()) && s.Failed() == 0 && !p.hasBlocksLeft() {
		p.finishTargetAt(p.replChanges)
	}
}

// finishTargetAt does the work of finishTarget. The flush takes time, and the source may leave the resync meanwhile.
// left is the value that p.replChanges has if that is the only change of the replication state since.
func (p *PeerDevice) finishTargetAt(left uint32) {
	d, c, s := p.dev, p.dev.c, p.rs
	failed, failedWrites := s.Failed(), d.failedWrites
	source, _ := d.gens.Heard(int(p.conn.peer))
	p.reportAsTarget()
	if failed == 0 {
		s.BeginStoringEnd(false)
	}
	d.store.WriteBitmap(nil)
	d.store.FlushData(func(ok bool) {
		s.EndStored()
		failed += uint64(d.failedWrites - failedWrites) // Applications have gone on writing during the flush.
		// there says that the same resync is still running, and alone that the source has left it after we had all
		// blocks.
		there := (p.repl == state.SyncTarget || p.repl == state.PausedSyncT) && p.rs == s
		alone := failed == 0 && p.repl <= state.Established && p.replChanges == left
		if !ok || d.disk != state.Inconsistent || !there && !alone {
			if p.established() && p.conn.usable() {
				p.sendState() // The source may take our disk for UpToDate, so correct that.
			}
			return
		}
		switch {
		case failed > 0:
		case there && p.conn.targetLeadsResync():
			p.finishTarget9()
		case there:
			d.gens.FinishTarget(int(p.conn.peer), c.role == state.Primary)
		default:
			d.gens.FinishTargetAlone(int(p.conn.peer), source.Gen, c.role == state.Primary)
		}
		if failed == 0 {
			d.setCacheTrusted(!p.cacheIsSuspect)
		}
		d.store.GenerationsChanged()
		c.request("resync finished", func(s *resource.State) {
			if there {
				p.of(s).Move(state.Established)
			}
			if failed == 0 {
				d.of(s).Move(state.UpToDate)
			}
		})
		if !there && d.disk == state.UpToDate && c.role == state.Primary && d.lacking() != 0 && d.peerHasOurs() {
			d.newCurrent(c.random(), d.tellUUIDs) // The source has gone, and lacks what is written from now on.
		}
		d.store.Sync(func(ok bool) {
			if ok && p.conn.usable() && p.established() {
				p.tellEnd9()
				p.sendState()
				p.beginGenerationForDisklessPrimary(false)
			}
		})
		c.runHandler("after-resync-target", d, p)
	})
}
