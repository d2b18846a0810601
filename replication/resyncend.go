package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// This file ends a resync in a pair. Each node finds out by itself that the resync is over.

// endInPairIfDone ends the resync when only failed blocks are still dirty and no request is in flight. Each side
// finds that out by itself, and ends after the round trip of a ping.
func (s *resync) endInPairIfDone(p *PeerDevice) {
	if !s.active || s.finishing || p.repl != state.SyncSource && p.repl != state.SyncTarget {
		return
	}
	if p.weight() > s.failed || len(s.reqs) > 0 || !p.conn.usable() || p.awaitsEnd9() {
		s.endWithoutUs(p)
		return
	}
	s.finishing = true
	p.conn.afterPing(func() {
		s.finishing = false
		if !s.active || p.repl != state.SyncSource && p.repl != state.SyncTarget {
			return
		}
		if p.weight() > s.failed || len(s.reqs) > 0 {
			return // A write has set bits meanwhile.
		}
		s.finish(p)
	})
}

// targetEnded takes the target's report that the resync is over. If blocks are still dirty here, we first
// wait for all acks that are on their way.
func (p *PeerDevice) targetEnded(disk state.Disk) {
	s := &p.rs
	if disk == state.UpToDate && s.asked && !p.dev.c.isCluster() {
		// The target has every block, so what we counted as failed belonged to an earlier resync.
		// If we took its disk for Inconsistent, we would send it no writes while it is UpToDate.
		s.failed = 0
	}
	if disk == state.UpToDate && p.weight() <= s.failed {
		s.finish(p)
		return
	}
	if s.said != state.Diskless {
		s.said = disk
		return
	}
	began, asked := s.started, s.asked
	p.conn.afterPing(func() {
		if s.active && s.started == began && s.asked == asked {
			s.said = disk
			s.progress(p)
		}
	})
}

// noteRequest records that the target has asked for a block. Its requests and its states share one stream, so a
// report of the end that came before the first request was sent before this resync began.
func (s *resync) noteRequest() {
	if !s.asked {
		s.asked, s.said = true, state.Diskless
	}
}

// endWithoutUs ends a resync that the target has ended although blocks are still dirty here. These blocks
// belong to writes that our disk failed and the target has done. It waits for such writes that are still in
// flight on our disk. It also waits for the acks of all blocks that we have sent, because nothing orders the
// target's last ack before its report, which comes on the other stream.
func (s *resync) endWithoutUs(p *PeerDevice) {
	if s.said == state.Diskless || !p.conn.usable() || s.inFlight > 0 {
		return
	}
	waits := false
	p.dev.c.tl.walk(func(r *Request) bool {
		waits = waits || r.dev == p.dev && r.local&localPending != 0 && r.net[p.conn.idx]&netSIS != 0
		return !waits
	})
	switch {
	case waits:
	case s.asked:
		p.dropCoarseMarks()
		s.finish(p)
	default: // The target may have sent its report before this resync began.
		p.conn.fail(state.NetworkFailure, "blocks are out of sync that the target did not ask for: connecting anew")
	}
}

// finish ends a resync. Mirrors drbd_resync_finished.
func (s *resync) finish(p *PeerDevice) {
	if !s.active {
		return
	}
	s.stop()
	if p.repl == state.SyncTarget || p.repl == state.PausedSyncT {
		p.finishTarget()
		return
	}
	d, c := p.dev, p.dev.c
	d.store.WriteBitmap(nil) // The cleared bitmap must be on disk before the superblock drops the bitmap UUID.
	if s.failed == 0 && s.said != state.Inconsistent && !p.conn.targetLeadsResync() {
		d.lineage.FinishSource(int(p.conn.peer))
		d.store.GenerationsChanged()
	}
	p.report("source")
	failed, lacks := s.failed > 0 || s.said == state.Inconsistent, p.weight() > s.failed
	if !failed && p.recordsEnd() {
		p.rs.recording = true // Set this before the change, or listeners would see the resync end twice.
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
		p.recordEnd()
	}
	if lacks && !failed {
		d.syncHeld(func(bool) {}) // As after any write that a peer has and we lack; see ioError.
	}
}

// recordsEnd reports whether a resync is shown as running until its end is on disk (see recordEnd). That is so on a
// Primary in DRBD 9's dialect.
func (p *PeerDevice) recordsEnd() bool {
	return p.dev.c.role == state.Primary && p.conn.targetLeadsResync()
}

// recordEnd makes a Primary show a resync as running until its end is on disk. If the Primary crashed before
// that and the peer took over, the blocks of its activity log would pass for changes, and the result would
// be a split brain.
func (p *PeerDevice) recordEnd() {
	p.rs.recording = p.recordsEnd()
	if !p.rs.recording {
		return
	}
	p.dev.store.WhenIdle(func(bool) {
		p.rs.recording = false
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
	s := &p.rs
	if was != state.SyncTarget && was != state.PausedSyncT || is > state.Established || p.dev.disk != state.Inconsistent {
		return
	}
	if is == state.Off && p.awaitsEnd9() {
		return // The source's report of its writes before the resync may have been lost with the connection.
	}
	if (s.active || s.entering) && s.failed == 0 && len(s.reqs) == 0 && p.weight() == 0 {
		p.finishTargetAt(p.replChanges)
	}
}

// finishTargetAt does the work of finishTarget. left is the value that p.moves has if the source has left
// the resync, and nothing else has happened since.
func (p *PeerDevice) finishTargetAt(left uint32) {
	d, c, s := p.dev, p.dev.c, &p.rs
	failed, this, lapses := s.failed, p.timesTarget, d.lapses
	source, _ := d.lineage.Heard(int(p.conn.peer))
	p.report("target")
	s.ending = failed == 0
	d.store.WriteBitmap(nil)
	d.store.FlushData(func(ok bool) {
		s.ending = false
		failed += uint64(d.lapses - lapses) // Applications have gone on writing during the flush.
		there := (p.repl == state.SyncTarget || p.repl == state.PausedSyncT) && p.timesTarget == this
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
			d.lineage.FinishTarget(int(p.conn.peer), c.role == state.Primary)
		default:
			d.lineage.FinishTargetAlone(int(p.conn.peer), source.Gen, c.role == state.Primary)
		}
		if failed == 0 {
			d.setCacheKept(!p.cacheInDoubt)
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
